package logstore

import (
	"encoding/binary"
	"errors"
	"sort"
	"time"

	"github.com/hashicorp/raft"
)

// keyTerms is the key of a table that records where each Raft term started in the compacted part of
// the log. It lets a master report the term of an entry that its log no longer has.
//
// The value is the log index up to which the table is complete, followed by a termStart for each
// term, oldest first. The table can be incomplete because older versions compact the log without
// updating it.
var keyTerms = []byte("taskraft/terms")

const (
	termsHeaderSize = 8
	termStartSize   = 24
	// maxTermStarts limits how many terms are recorded. Each election adds one.
	maxTermStarts = 1024
)

// termStart records where a Raft term started in the compacted part of the log. index is the
// earliest entry that this master knows to have the term. startTime is when the leader appended the
// term's first entry, in Unix nanoseconds, or 0 if that is unknown.
type termStart struct {
	index, term uint64
	startTime   int64
}

// Mark is a fingerprint that distinguishes an entry from others with the same index. The term alone
// suffices only if no disk loses data: a master that was started from an old copy of its data can
// lead in a term that was used before. Times are Unix nanoseconds on the leader's clock, or 0 if
// unknown.
type Mark struct {
	Index, Term uint64
	Appended    int64 // when the leader appended the entry
	Began       int64 // when the leader appended the first entry of the term
}

// Same reports whether two fingerprints for one index belong to the same entry. known is false if
// they hold too little information to tell. Two logs that share an entry also share all earlier
// entries.
func (m Mark) Same(o Mark) (same, known bool) {
	switch {
	case m.Term == 0 || o.Term == 0:
		return false, false
	case m.Term != o.Term:
		return false, true
	case m.Appended != 0 && o.Appended != 0:
		return m.Appended == o.Appended, true
	default:
		return m.Began == o.Began, m.Began != 0 && o.Began != 0
	}
}

// Mark returns the fingerprint of an entry that is in the log, or was compacted from it. The
// fingerprint's term is 0 if the entry is unknown.
func (s *Store) Mark(index uint64) (Mark, error) {
	first, err := s.FirstIndex()
	if err != nil {
		return Mark{}, err
	}
	starts, err := s.loadTermStarts(first)
	if err != nil {
		return Mark{}, err
	}
	m := Mark{Index: index}
	var l raft.Log
	switch err := s.GetLog(index, &l); {
	case err == nil:
		m.Term, m.Appended = l.Term, unixNanoOrZero(l.AppendedAt)
		m.Began, err = s.termStartTime(starts, index, l.Term)
		return m, err
	case !errors.Is(err, raft.ErrLogNotFound):
		return m, err
	}
	if index >= first {
		return m, nil
	}
	if i := sort.Search(len(starts), func(i int) bool { return starts[i].index > index }); i > 0 {
		m.Term, m.Began = starts[i-1].term, starts[i-1].startTime
	}
	return m, nil
}

// termStartTime returns when the term of an entry in the log started, or 0 if that is unknown.
func (s *Store) termStartTime(deleted []termStart, index, term uint64) (int64, error) {
	first, err := s.FirstIndex()
	if err != nil {
		return 0, err
	}
	known := len(deleted) > 0
	if known && deleted[len(deleted)-1].term == term {
		return deleted[len(deleted)-1].startTime, nil
	}
	at, err := s.firstIndexOfTerm(term, first, index)
	if err != nil || (at == first && first > 1 && !known) {
		// Unless reading has failed, the start time is unknown: the log's first entry already has
		// this term, so the term may have started in the compacted part.
		return 0, err
	}
	var l raft.Log
	err = s.GetLog(at, &l)
	return unixNanoOrZero(l.AppendedAt), err
}

// firstIndexOfTerm returns the first index in [lo, hi) whose entry has at least the given term, or
// hi if there is none.
func (s *Store) firstIndexOfTerm(term, lo, hi uint64) (uint64, error) {
	var errs error
	n := sort.Search(int(hi-lo), func(i int) bool {
		var l raft.Log
		errs = errors.Join(errs, s.GetLog(lo+uint64(i), &l))
		return l.Term >= term
	})
	return lo + uint64(n), errs
}

func unixNanoOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// saveTermStarts records where the terms of the entries in [lo, hi] started. Those entries are the
// prefix of the log that is about to be deleted.
func (s *Store) saveTermStarts(lo, hi uint64) error {
	s.metadataMu.Lock()
	defer s.metadataMu.Unlock()
	starts, err := s.loadTermStarts(lo)
	if err != nil {
		return err
	}
	for {
		next := uint64(0)
		if n := len(starts); n > 0 {
			next = starts[n-1].term + 1
		}
		var l raft.Log
		at, err := s.firstIndexOfTerm(next, lo, hi)
		if err == nil {
			err = s.GetLog(at, &l)
		}
		if err != nil {
			return err
		}
		if l.Term < next {
			break
		}
		start := termStart{at, l.Term, unixNanoOrZero(l.AppendedAt)}
		if len(starts) == 0 && at > 1 {
			// The start time is unknown, because earlier entries of this term may have been deleted
			// without being recorded.
			start.startTime = 0
		}
		starts = append(starts, start)
	}
	return s.putTermStarts(hi, starts[max(0, len(starts)-maxTermStarts):])
}

// clearTermStarts discards the record of where the terms of compacted entries started. It is called
// when another master's snapshot replaces the log, because those entries may not belong to the
// snapshot's history.
func (s *Store) clearTermStarts() error {
	s.metadataMu.Lock()
	defer s.metadataMu.Unlock()
	value, err := s.get(keyTerms)
	if err != nil || len(value) <= termsHeaderSize {
		return err
	}
	return s.putTermStarts(0, nil)
}

// loadTermStarts returns where each term started in the compacted part of the log. first is the
// index of the log's first entry. The result is nil if the stored table does not cover all entries
// before that index.
func (s *Store) loadTermStarts(first uint64) ([]termStart, error) {
	value, err := s.get(keyTerms)
	if err != nil || len(value) < termsHeaderSize || binary.BigEndian.Uint64(value)+1 < first {
		return nil, err
	}
	value = value[termsHeaderSize:]
	starts := make([]termStart, len(value)/termStartSize)
	for i := range starts {
		b := value[i*termStartSize:]
		starts[i] = termStart{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), int64(binary.BigEndian.Uint64(b[16:]))}
	}
	return starts, nil
}

func (s *Store) putTermStarts(through uint64, starts []termStart) error {
	value := binary.BigEndian.AppendUint64(make([]byte, 0, termsHeaderSize+len(starts)*termStartSize), through)
	for _, t := range starts {
		value = binary.BigEndian.AppendUint64(value, t.index)
		value = binary.BigEndian.AppendUint64(value, t.term)
		value = binary.BigEndian.AppendUint64(value, uint64(t.startTime))
	}
	return s.put(keyTerms, value)
}
