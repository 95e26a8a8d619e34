package events

import (
	"context"
	"errors"
)

// Stream tells of events from a place on, those that a filter chooses:
//
//	for s.More(ctx) == nil {
//		for e, err := s.Event(); e != nil; e, err = s.Event() { … }
//	}
//
// It belongs to one goroutine. Close it after use.
type Stream struct {
	reader     pageReader
	decoder    Decoder
	filter     Filter
	startAfter Cursor // events up to it were seen
	position   Cursor // everything up to it was looked at
	pageEnd    uint64 // end of the present page
	hasPage    bool   // the page has events left
	fromOldest bool   // it begins with the oldest there is when it is read first
}

// Stream returns the events behind a place. If that is in the future, it waits for it.
func (r *Ring) Stream(from Cursor, f Filter) *Stream {
	r.streams.Add(1)
	return &Stream{reader: pageReader{ring: r, nextIndex: max(from.Index, 1)}, filter: f, startAfter: from, position: from}
}

// StreamAll returns all events that are kept.
func (r *Ring) StreamAll(f Filter) *Stream {
	oldest, _ := r.Range()
	s := r.Stream(Cursor{Index: oldest}, f)
	s.fromOldest = true
	return s
}

// More waits until there is something to look at behind the present place. Errors:
// *CompactedError, ErrClosed, and ctx's; after ctx's it can be called again.
func (s *Stream) More(ctx context.Context) error {
	if s.hasPage {
		return nil
	}
	p, err := s.reader.read(ctx)
	for compacted := (*CompactedError)(nil); s.fromOldest && errors.As(err, &compacted); {
		s.reader.nextIndex, s.position = compacted.Oldest, Cursor{Index: compacted.Oldest}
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

// Event returns the next event that is wanted, nil when there is none before the next
// More. It is valid until the call after; its strings can be kept.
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

// Cursor is where another Stream goes on behind everything that this one has looked at.
func (s *Stream) Cursor() Cursor { return s.position }

// Range is that of its ring.
func (s *Stream) Range() (oldest, last uint64) { return s.reader.ring.Range() }

// Close ends the stream.
func (s *Stream) Close() {
	s.reader.closeFile()
	s.reader.ring.streams.Add(-1)
}
