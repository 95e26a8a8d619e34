package events

import (
	"context"
	"errors"
	"fmt"

	format "github.com/taskraft/taskraft/cluster/store/segment"
)

// Events travel to other masters and to a backup store as blocks. They come back as a segment in front of the
// oldest one, so the ring never has a gap.

// stream names the events in a backup store.
const stream = "events"

// Streams returns the entries whose events are kept, which are all that this master has.
func (r *Ring) Streams() (have, kept map[string]format.Spans) {
	have = map[string]format.Spans{stream: format.Between(r.Range())}
	return have, have
}

// Export returns blocks with the events from the beginning of a span up to the entry last. It stops at about limit bytes.
func (r *Ring) Export(ctx context.Context, _ string, want format.Span, limit int) (blocks []byte, last uint64, err error) {
	x := reader{ring: r, next: want.From}
	defer x.closeFile()
	for x.next <= want.To && len(blocks) < limit {
		from := x.next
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

// appendBlock appends a block with some records, as far as they are up to the entry to.
func (r *Ring) appendBlock(b, records []byte, from, to uint64) ([]byte, error) {
	start := len(b)
	b, events, err := appendRedacted(format.BeginBlock(b), records[:skipTo(records, to+1)], r.redacted)
	if err == nil {
		format.EndBlock(b[start:], uint32(events), from, to)
	}
	return b, err
}

// build returns a segment with its contents, from blocks that begin at the entry from and reach at least to.
func (r *Ring) build(blocks []byte, from, to uint64) (*segment, []byte, error) {
	contents := Format.AppendHeader(make([]byte, 0, len(blocks)+256), format.Header{Owner: r.cfg.Owner, From: from})
	g := &segment{path: segmentPath(r.cfg.Dir, from), from: from, to: from - 1, begin: int64(len(contents))}
	err := format.ForEachBlock(blocks, func(k *format.Block) (err error) {
		if k.From == g.to+1 && g.to < to {
			g.marks, g.to = addMark(g.marks, k.From, int64(len(contents))), min(k.To, to)
			contents, err = r.appendBlock(contents, k.Body, k.From, g.to)
		}
		return err
	})
	if g.size = int64(len(contents)); err == nil && g.to != to {
		err = fmt.Errorf("%w: its events end at entry %d instead of %d", format.ErrDamaged, g.to, to)
	}
	return g, contents, err
}

// Import adds what Export returned for a span, if that reaches up to the oldest entry and there is room.
// Spans therefore have to come newest first.
func (r *Ring) Import(ctx context.Context, name string, span format.Span, read func() ([]byte, error)) error {
	if name != stream {
		return nil
	}
	return r.extend(ctx, span, func(format.Span) ([]byte, error) { return read() })
}

// Purge returns what Export returned, without the texts of the tasks that deleted reports.
func (r *Ring) Purge(_ context.Context, name string, read func() ([]byte, error), deleted func(format.Item) bool) (purged []byte, _ error) {
	if name != stream {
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

// extend is Import for a source that can read a part of the span.
func (r *Ring) extend(ctx context.Context, span format.Span, read func(format.Span) ([]byte, error)) error {
	oldest, last := r.Range()
	to := oldest - 1
	if r.cfg.Until > 0 && last == 0 { // the copy of its log may end early
		to = min(span.To, r.cfg.Until)
	}
	if to < span.From || span.To < to || !r.disk.on() {
		return nil
	}
	blocks, err := read(format.Span{From: span.From, To: to})
	if err != nil {
		return err
	}
	r.SkipTo(to)
	return r.disk.do(ctx, func() error { return r.disk.prepend(blocks, span.From, to) })
}

// prepend runs in the goroutine.
func (d *disk) prepend(blocks []byte, from, to uint64) error {
	r := d.r
	d.clear() // a forgotten file can have the same name
	g, contents, err := r.build(blocks, from, to)
	st := r.Stats()
	switch {
	case err != nil, st.SegmentBytes+g.size > r.cfg.DiskBytes:
		return err
	case st.Oldest != to+1:
		return errMoved
	}
	if err := errors.Join(format.ReplaceFile(g.path, contents), d.syncNames()); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.oldest() != to+1 || d.epoch != d.seen {
		d.trash = append(d.trash, g.path)
		return errMoved
	}
	d.segments = append([]*segment{g}, d.segments...)
	return nil
}

var errMoved = errors.New("the beginning of the event log has moved meanwhile")
