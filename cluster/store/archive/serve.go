package archive

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm"
)

// ReadRequest asks for the records at the end of a span: as many as the peer has in one block.
type ReadRequest struct {
	Series fsm.Series
	Span   Span
	First  bool `json:",omitempty"` // at its beginning instead; a master without a ledger ignores this
}

// number returns the record that the answer must cover.
func (r ReadRequest) number() uint64 {
	if r.First {
		return r.Span.From
	}
	return r.Span.To
}

var errNotHere = errors.New("this master does not have the record")

// Read returns a block of records for a peer. It can block for as long as the disk does.
func (a *Archive) Read(ctx context.Context, r ReadRequest) ([]byte, error) {
	if r.Series >= fsm.SeriesCount || r.Span.From > r.Span.To || !a.current() {
		return nil, errNotHere
	}
	var x *reader
	select {
	case x = <-a.serving:
		defer func() { a.serving <- x }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	b, err := a.batchWith(x, r.Series, r.number(), r.Span)
	if err != nil {
		return nil, err
	}
	return appendRecords(nil, b, &x.codec), nil
}

// batchWith returns the records of the block that has a number, as far as they are within a span. The batch
// is only fit for appendRecords.
func (a *Archive) batchWith(x *reader, which fsm.Series, number uint64, within Span) (*batch, error) {
	p := a.locate(which, number)
	if p == nil {
		return nil, errNotHere
	}
	if err := p.readBatch(0, math.MaxUint64); err != nil {
		return nil, err
	}
	if p.file != nil {
		if err := x.readPart(p, number); err != nil {
			a.suspect(p.file, err)
			return nil, err
		}
	}
	if p.clean && within.From <= p.covers.From && p.covers.To <= within.To {
		return &batch{entry: entry{Span: p.covers}, raw: p.raw}, nil
	}
	return a.sift(x, p.raw, p.covers, within)
}

// locate returns the file or the batch that has a number, or nil.
func (a *Archive) locate(which fsm.Series, number uint64) *part {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range a.series[which].files {
		if f.covers.Has(number) && !f.unreadable {
			return &part{file: f, unclosed: f.entries, clean: f.erased == a.erased.total}
		}
	}
	for _, b := range a.series[which].batches {
		if b.From <= number && number <= b.To {
			return new(partOf(b, 0))
		}
	}
	return nil
}

// readPart fills in the block of p's file that has a number.
func (x *reader) readPart(p *part, number uint64) error {
	src, err := openSource(p.file.path)
	if err != nil {
		return err
	}
	defer src.Close()
	entries, _, err := x.directory(src, p.unclosed)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(entries, func(e entry) bool { return e.From <= number && number <= e.To })
	if i < 0 {
		return errNotHere
	}
	p.covers = entries[i].Span
	p.raw, err = x.records(src, entries[i].recordsAt, src.size)
	return err
}
