package events

import (
	"context"
	"errors"
)

// Stream iterates over the events after a position that match a filter:
//
//	for s.More(ctx) == nil {
//		for e, err := s.Event(); e != nil; e, err = s.Event() { … }
//	}
//
// It is not safe for concurrent use. Close it after use.
type Stream struct {
	reader     pageReader
	decoder    Decoder
	filter     Filter
	startAfter Cursor // events up to this cursor are skipped
	position   Cursor // all events up to this cursor have been examined
	pageEnd    uint64 // the last entry of the current page
	hasPage    bool   // the current page is not exhausted
	fromOldest bool   // start at the oldest event retained at the first read
}

// Stream returns a stream of the events after a position. If the position is in the future, the
// stream waits for it.
func (r *Ring) Stream(from Cursor, f Filter) *Stream {
	r.streams.Add(1)
	return &Stream{reader: pageReader{ring: r, nextIndex: max(from.Index, 1)}, filter: f, startAfter: from, position: from}
}

// StreamAll returns a stream of all retained events.
func (r *Ring) StreamAll(f Filter) *Stream {
	oldest, _ := r.Range()
	s := r.Stream(Cursor{Index: oldest}, f)
	s.fromOldest = true
	return s
}

// More blocks until there are entries to examine after the current position. It fails with a
// *CompactedError, ErrClosed, the context's error or a read error. After the context's error, it
// can be called again.
func (s *Stream) More(ctx context.Context) error {
	if s.hasPage {
		return nil
	}
	p, err := s.reader.read(ctx)
	for compacted := (*CompactedError)(nil); s.fromOldest && errors.As(err, &compacted); {
		s.reader.nextIndex = compacted.Oldest
		s.position = Cursor{Index: compacted.Oldest}
		p, err = s.reader.read(ctx)
	}
	if err != nil {
		return err
	}
	s.fromOldest = false
	s.decoder.Reset(p.records)
	s.pageEnd, s.hasPage = p.to, true
	return nil
}

// Event returns the next matching event, or nil if More must be called first. The event is valid
// until the next call, but its strings may be retained.
func (s *Stream) Event() (*Event, error) {
	for s.hasPage {
		e, err := s.decoder.Next()
		if err != nil {
			return nil, err
		}
		if e == nil {
			s.hasPage, s.position = false, Cursor{Index: s.pageEnd + 1}
			break
		}
		if at := e.Cursor(); s.startAfter.Before(at) {
			s.position = at
			if s.filter.Matches(e) {
				return s.reader.ring.redacted(e), nil
			}
		}
	}
	return nil, nil
}

// Cursor returns the position from which another Stream would resume after all events that this
// stream has examined.
func (s *Stream) Cursor() Cursor { return s.position }

// Range returns the result of [Ring.Range] for the stream's ring.
func (s *Stream) Range() (oldest, last uint64) { return s.reader.ring.Range() }

// Close releases the stream's resources.
func (s *Stream) Close() {
	s.reader.closeFile()
	s.reader.ring.streams.Add(-1)
}
