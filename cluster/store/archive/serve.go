package archive

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm"
)

// ReadRequest asks a peer for the block that holds the last record of a span. The response has the
// records of that block that are within the span.
type ReadRequest struct {
	Series fsm.Series
	Span   Span
	// First requests the block with the span's first record instead of its last.
	First bool `json:",omitempty"`
}

// requiredRecordNumber returns the record number that the response must cover.
func (r ReadRequest) requiredRecordNumber() uint64 {
	if r.First {
		return r.Span.From
	}
	return r.Span.To
}

var errRecordAbsent = errors.New("this master does not have the record")

// Read returns a block of records for a peer. It blocks for as long as the disk does.
func (a *Archive) Read(ctx context.Context, r ReadRequest) ([]byte, error) {
	if r.Series >= fsm.SeriesCount || r.Span.From > r.Span.To || !a.isStateCurrent() {
		return nil, errRecordAbsent
	}
	var x *blockReader
	select {
	case x = <-a.peerSlots:
		defer func() { a.peerSlots <- x }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	b, err := a.readBatchContaining(x, r.Series, r.requiredRecordNumber(), r.Span)
	if err != nil {
		return nil, err
	}
	return appendRecords(nil, b, &x.codec), nil
}

// readBatchContaining reads the block that covers a record number, and returns its undeleted
// records within a span. The batch may only be passed to appendRecords.
func (a *Archive) readBatchContaining(x *blockReader, seriesID fsm.Series, number uint64, within Span) (*recordBatch, error) {
	p := a.locate(seriesID, number)
	if p == nil {
		return nil, errRecordAbsent
	}
	if err := p.loadBatch(0, math.MaxUint64); err != nil {
		return nil, err
	}
	if p.file != nil {
		if err := x.readBlockContaining(p, number); err != nil {
			a.markCorrupt(p.file, err)
			return nil, err
		}
	}
	if p.noErasures && within.From <= p.covers.From && p.covers.To <= within.To {
		return &recordBatch{Span: p.covers, raw: p.raw}, nil
	}
	return a.filterRecords(x, p.raw, p.covers, within)
}

// locate returns the file or batch that covers a record number, or nil if there is none.
func (a *Archive) locate(seriesID fsm.Series, number uint64) *searchItem {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range a.series[seriesID].files {
		if f.covers.Has(number) && !f.unreadable {
			return &searchItem{file: f, unclosed: f.entries, noErasures: f.erasureCount == a.erased.total}
		}
	}
	for _, b := range a.series[seriesID].batches {
		if b.From <= number && number <= b.To {
			return new(newBatchItem(b, 0))
		}
	}
	return nil
}

// readBlockContaining reads into p the block of p's file that covers a record number.
func (x *blockReader) readBlockContaining(p *searchItem, number uint64) error {
	src, err := openHandle(p.file.path)
	if err != nil {
		return err
	}
	defer src.Close()
	entries, _, err := x.readDirectory(src, p.unclosed)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(entries, func(e blockInfo) bool { return e.From <= number && number <= e.To })
	if i < 0 {
		return errRecordAbsent
	}
	p.covers = entries[i].Span
	p.raw, err = x.readRecords(src, entries[i].recordsAt, src.size)
	return err
}
