package logstore

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A leader's entries replace only uncommitted entries, even after a restart. The whole log may be
// deleted once a snapshot covers it.
func TestCommittedEntriesAreKept(t *testing.T) {
	eachKind(t, func(t *testing.T) {
		var replaced [][2]uint64
		applied := uint64(4)
		s := mustOpen(t, Config{
			Path: tempPath(t), Committed: func() uint64 { return applied },
			OnReplaced: func(from, to uint64) { replaced = append(replaced, [2]uint64{from, to}) },
		})
		if err := s.Adopt("c1/n1/x"); err != nil {
			t.Fatal(err)
		}
		s.cfg.Owner = "c1/n1/x"
		storeEntries(t, s, 1, 10, 8)
		if err := s.DeleteRange(4, 10); err == nil {
			t.Error("an applied entry was deleted")
		}
		if err := s.RaiseCommitted(6); err != nil {
			t.Fatal(err)
		}
		applied = 0
		s = reopen(t, s)
		if err := s.DeleteRange(6, 10); err == nil {
			t.Error("a committed entry was deleted after a restart")
		}
		wantLog(t, s, 1, 10, 8)
		if err := s.DeleteRange(7, 10); err != nil {
			t.Error(err)
		}
		if err := s.DeleteRange(1, 6); err == nil {
			t.Error("the whole log was deleted, and no snapshot has it")
		}
		if diff := cmp.Diff([][2]uint64{{4, 4}, {6, 6}, {1, 6}}, replaced); diff != "" {
			t.Error(diff)
		}
		if err := s.RaiseFloor(6); err != nil {
			t.Fatal(err)
		}
		if err := s.DeleteRange(1, 6); err != nil {
			t.Errorf("a snapshot has the log: %v", err)
		}
	})
}
