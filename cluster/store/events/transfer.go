package events

import (
	"context"
	"errors"
	"fmt"

	format "github.com/taskraft/taskraft/cluster/store/segment"
)

// Events are transferred to other masters and to a backup store as blocks. Received blocks become a
// segment directly before the oldest segment, so the ring never has a gap.

// streamName is the name of the events' stream in a backup store.
const streamName = "events"

// Streams returns the range of log entries whose events this master has, for a backup. Both results
// are the same, because the ring can export everything that it retains.
func (r *Ring) Streams() (have, kept map[string]format.Spans) {
	have = map[string]format.Spans{streamName: format.Between(r.Range())}
	return have, have
}

// Export returns encoded blocks with the events of the entries from want.From through last. It
// stops after about limit bytes.
func (r *Ring) Export(ctx context.Context, _ string, want format.Span, limit int) (blocks []byte, last uint64, err error) {
	x := pageReader{ring: r, nextIndex: want.From}
	defer x.closeFile()
	for x.nextIndex <= want.To && len(blocks) < limit {
		from := x.nextIndex
		p, err := x.read(ctx)
		if err != nil {
			return nil, 0, err
		}
		last = min(p.to, want.To)
		if blocks, err = r.appendBlock(blocks, p.records, from, last); err != nil {
			return nil, 0, err
		}
	}
	return blocks, last, nil
}

// appendBlock appends a block for the entries in [from, to]. It omits any later records, and
// redacts the texts of deleted tasks.
func (r *Ring) appendBlock(b, records []byte, from, to uint64) ([]byte, error) {
	start := len(b)
	b, events, err := appendRedacted(format.BeginBlock(b), records[:offsetOfEntry(records, to+1)], r.redacted)
	if err == nil {
		format.EndBlock(b[start:], uint32(events), from, to)
	}
	return b, err
}

// buildSegment returns a segment for the entries in [from, to], and its file contents. The blocks
// must start at from and reach at least to.
func (r *Ring) buildSegment(blocks []byte, from, to uint64) (*segment, []byte, error) {
	contents := Format.AppendHeader(make([]byte, 0, len(blocks)+256), format.Header{Owner: r.cfg.Owner, From: from})
	seg := &segment{path: segmentPath(r.cfg.Dir, from), from: from, to: from - 1, firstBlockAt: int64(len(contents))}
	err := format.ForEachBlock(blocks, func(k *format.Block) (err error) {
		if k.From == seg.to+1 && seg.to < to {
			seg.index = addToIndex(seg.index, k.From, int64(len(contents)))
			seg.to = min(k.To, to)
			contents, err = r.appendBlock(contents, k.Body, k.From, seg.to)
		}
		return err
	})
	seg.size = int64(len(contents))
	if err == nil && seg.to != to {
		err = fmt.Errorf("%w: its events end at entry %d instead of %d", format.ErrDamaged, seg.to, to)
	}
	return seg, contents, err
}

// Import adds blocks that Export produced, if the span reaches the entry just before the ring's
// oldest and there is space. The caller must therefore import spans newest first.
func (r *Ring) Import(ctx context.Context, name string, span format.Span, read func() ([]byte, error)) error {
	if name != streamName {
		return nil
	}
	return r.extendBackward(ctx, span, func(format.Span) ([]byte, error) { return read() })
}

// Purge returns blocks that Export produced, without the texts of the tasks for which deleted
// returns true.
func (r *Ring) Purge(_ context.Context, name string, read func() ([]byte, error), deleted func(format.Item) bool) (purged []byte, _ error) {
	if name != streamName {
		return nil, nil
	}
	blocks, err := read()
	if err != nil {
		return nil, err
	}
	redact := func(e *Event) *Event {
		if e.Task != 0 && deleted(format.Item{Task: e.Task, Queue: e.Queue}) && e.hasTaskTexts() {
			return e.withoutTexts()
		}
		return e
	}
	err = format.ForEachBlock(blocks, func(k *format.Block) (err error) {
		start := len(purged)
		purged, _, err = appendRedacted(format.BeginBlock(purged), k.Body, redact)
		if err == nil {
			format.EndBlock(purged[start:], k.Count, k.From, k.To)
		}
		return err
	})
	return purged, err
}

// extendBackward adds the events of a span to the ring as its new oldest segment. It does nothing
// unless the span reaches the entry just before the ring's oldest. It calls read with just the part
// of the span that it needs.
func (r *Ring) extendBackward(ctx context.Context, span format.Span, read func(format.Span) ([]byte, error)) error {
	oldest, last := r.Range()
	to := oldest - 1
	// The ring is still empty. Accept a span that ends before Until, because the available copy of
	// the old log may be incomplete.
	if r.cfg.Until > 0 && last == 0 {
		to = min(span.To, r.cfg.Until)
	}
	if to < span.From || span.To < to || !r.disk.isEnabled() {
		return nil
	}
	blocks, err := read(format.Span{From: span.From, To: to})
	if err != nil {
		return err
	}
	r.SkipTo(to)
	return r.disk.runInWriter(ctx, func() error { return r.disk.prependSegment(blocks, span.From, to) })
}

// prependSegment writes blocks as the new oldest segment, unless that would exceed
// Config.DiskBytes. It must run in the writer goroutine.
func (d *diskWriter) prependSegment(blocks []byte, from, to uint64) error {
	r := d.ring
	d.removeDiscarded() // a discarded file may have the same name
	seg, contents, err := r.buildSegment(blocks, from, to)
	st := r.Stats()
	switch {
	case err != nil, st.SegmentBytes+seg.size > r.cfg.DiskBytes:
		return err
	case st.Oldest != to+1:
		return errOldestChanged
	}
	if err := errors.Join(format.ReplaceFile(seg.path, contents), d.syncDirs()); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.oldestIndex() != to+1 || d.epoch != d.outEpoch {
		d.pathsToRemove = append(d.pathsToRemove, seg.path)
		return errOldestChanged
	}
	d.segments = append([]*segment{seg}, d.segments...)
	return nil
}

var errOldestChanged = errors.New("the start of the event log changed during the import")
