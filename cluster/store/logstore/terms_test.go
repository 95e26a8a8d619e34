package logstore

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// An entry's Mark stays available after compaction and a restart, until another master's snapshot
// replaces the whole log.
func TestMarksOfDeletedEntries(t *testing.T) {
	eachKind(t, func(t *testing.T) {
		s := mustOpen(t, Config{Path: tempPath(t)})
		if err := s.Adopt("c1/n1/x"); err != nil {
			t.Fatal(err)
		}
		s.cfg.Owner = "c1/n1/x"
		// ten entries per term, and some terms without entries
		termAt := func(index uint64) uint64 { return 2 + index/10*3 }
		appended := func(index uint64) time.Time { return time.Unix(1e9, int64(index)) }
		for i := uint64(5); i <= 95; i++ {
			if err := s.StoreLog(&raft.Log{Index: i, Term: termAt(i), AppendedAt: appended(i), Data: []byte("x")}); err != nil {
				t.Fatal(err)
			}
		}
		want := func(when string, first uint64) {
			t.Helper()
			for i := uint64(1); i <= 100; i++ {
				m := Mark{Index: i}
				if i >= 5 && i <= 95 && first <= 95 {
					m.Term = termAt(i)
				}
				if m.Term != 0 && i >= 10 { // entry 5 may not be the first of its term
					m.Began = appended(i / 10 * 10).UnixNano()
				}
				if m.Term != 0 && i >= first {
					m.Appended = appended(i).UnixNano()
				}
				if got, err := s.Mark(i); got != m || err != nil {
					t.Errorf("%s: entry %d has the mark %+v, %v, want %+v", when, i, got, err, m)
				}
			}
		}
		want("at first", 5)
		for _, through := range []uint64{5, 12, 13, 58} {
			if err := s.DeleteRange(0, through); err != nil {
				t.Fatal(err)
			}
			want("after a deletion", through+1)
		}
		s = reopen(t, s)
		want("after a restart", 59)
		before, err := s.get(keyTerms)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.DeleteRange(0, 70); err != nil {
			t.Fatal(err)
		}
		if err := s.put(keyTerms, before); err != nil { // simulates an older version that does not update keyTerms
			t.Fatal(err)
		}
		if m, err := s.Mark(65); m != (Mark{Index: 65}) || err != nil {
			t.Errorf("a deleted entry that nobody noted has the mark %+v, %v", m, err)
		}
		if m, err := s.Mark(75); m.Began != 0 || m.Term != termAt(75) || err != nil {
			t.Errorf("entry 75, whose term began before the log, has the mark %+v, %v", m, err)
		}
		if err := errors.Join(s.RaiseFloor(95), s.DeleteRange(0, 95)); err != nil {
			t.Fatal(err)
		}
		want("without a log", 96)
	})
}
