package logstore

import (
	"bytes"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

func TestStable(t *testing.T) {
	s := openOwned(t, Config{})
	// Raft's contract for a missing key: zero values, no error.
	if v, err := s.Get([]byte("k")); err != nil || v != nil {
		t.Errorf("missing value = %q, %v", v, err)
	}
	if n, err := s.GetUint64(keyCurrentTerm); err != nil || n != 0 {
		t.Errorf("missing number = %d, %v", n, err)
	}
	wantVote(t, s, 0, "")
	if c, err := s.Get(keyVoteCand); err != nil || c != nil {
		t.Errorf("missing candidate = %q, %v, want nil: Raft compares with nil", c, err)
	}
	if err := s.Set([]byte("k"), []byte("value")); err != nil {
		t.Fatal(err)
	}
	if err := s.SetUint64(keyCurrentTerm, 1<<63+7); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if v, err := s.Get([]byte("k")); err != nil || string(v) != "value" {
			t.Errorf("value = %q, %v", v, err)
		}
		if n, err := s.GetUint64(keyCurrentTerm); err != nil || n != 1<<63+7 {
			t.Errorf("number = %d, %v", n, err)
		}
		s = reopen(t, s)
	}
}

// A vote's term without its candidate is neither durable nor visible.
func TestVoteIsStoredAtomically(t *testing.T) {
	s := openOwned(t, Config{})
	storeVote(t, s, 5, "n1/aa")
	wantVote(t, s, 5, "n1/aa")
	writes := s.Stats().Writes
	if err := s.SetUint64(keyVoteTerm, 6); err != nil {
		t.Fatal(err)
	}
	wantVote(t, s, 5, "n1/aa")
	if got := s.Stats().Writes - writes; got != 0 {
		t.Errorf("%d writes for the term alone", got)
	}
	if err := s.Set(keyVoteCand, []byte("n2/bb")); err != nil {
		t.Fatal(err)
	}
	if got := s.Stats().Writes - writes; got != 1 {
		t.Errorf("%d writes for a vote, want 1", got)
	}
	wantVote(t, s, 6, "n2/bb")
	s = reopen(t, s)
	wantVote(t, s, 6, "n2/bb")

	f := newFatalSpy(t)
	s.cfg.OnFatal, s.guard.onFatal = f.report, f.report
	f.wantBlocksUntilClose(func() error { return s.Set(keyVoteCand, []byte("n3/cc")) }, s)
	wantError(t, f.wait(), datadir.Disk, "a candidate without a term")
}

func storeVote(t testing.TB, s *Store, term uint64, candidate string) {
	t.Helper()
	if err := s.SetUint64(keyVoteTerm, term); err != nil {
		t.Fatal(err)
	}
	if err := s.Set(keyVoteCand, []byte(candidate)); err != nil {
		t.Fatal(err)
	}
}

// Every flipped bit of a stable value is detected, and so is a value under the wrong key.
func TestStableValueCorruptionIsDetected(t *testing.T) {
	withChecksum := addValueChecksum(keyVote, []byte("\x00\x00\x00\x00\x00\x00\x00\x05n1/aa"))
	for i := range withChecksum {
		for bit := range 8 {
			bad := bytes.Clone(withChecksum)
			bad[i] ^= 1 << bit
			if _, err := decodeStable(keyVote, bad); err == nil {
				t.Errorf("bit %d of byte %d: not seen", bit, i)
			}
		}
	}
	for _, tt := range []struct{ key, sealed []byte }{
		{keyCurrentTerm, withChecksum},
		{keyVote, withChecksum[:3]},
		{keyVote, addValueChecksum(keyVote, []byte("1234567"))},
		{keyCurrentTerm, addValueChecksum(keyCurrentTerm, nil)},
	} {
		if v, err := decodeStable(tt.key, tt.sealed); err == nil {
			t.Errorf("%s: %q accepted", tt.key, v)
		}
	}
}

// A value that is corrupted under a running node stops the store.
func TestCorruptStableValueAtRuntimeIsFatal(t *testing.T) {
	f := newFatalSpy(t)
	s := openOwned(t, Config{OnFatal: f.report})
	storeVote(t, s, 5, "candidate-with-a-name")
	flipBitAtText(t, s.cfg.Path, "candidate-with-a-name")
	f.wantBlocksUntilClose(func() error { _, err := s.GetUint64(keyVoteTerm); return err }, s)
	wantError(t, f.wait(), datadir.Disk, "read LastVote", "checksum mismatch")
}
