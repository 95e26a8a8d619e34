package logstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// populatedWALConfig returns the configuration of a closed store whose entries are in a WAL. Entry
// 2,000 holds markerText.
func populatedWALConfig(t *testing.T) Config {
	t.Helper()
	s := openOwned(t, Config{Kind: WAL})
	storeEntries(t, s, 1, 1999, 100)
	if err := s.StoreLog(&raft.Log{Index: 2000, Term: 2, Data: []byte(markerText)}); err != nil {
		t.Fatal(err)
	}
	storeEntries(t, s, 2001, 3000, 100)
	storeVote(t, s, 5, "n1/aa")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return s.cfg
}

func firstSegment(cfg Config) string {
	return filepath.Join(filepath.Dir(cfg.Path), "wal", "0000000000000001.wal")
}

// TestBadSegments checks the kind and text of Open's error for each way in which the WAL can be
// missing, corrupt or from another directory.
func TestBadSegments(t *testing.T) {
	for _, row := range []struct {
		name  string
		spoil func(*testing.T, Config)
		kind  datadir.Kind
		parts []string
	}{
		{"deleted", func(t *testing.T, cfg Config) { os.RemoveAll(filepath.Dir(firstSegment(cfg))) }, datadir.Disk, []string{"data lost", "c1/n1/x"}},
		{"no segment", func(t *testing.T, cfg Config) { os.Remove(firstSegment(cfg)) }, datadir.Disk, []string{"no log segment", "damaged"}},
		{"0 bytes", func(t *testing.T, cfg Config) { os.Truncate(firstSegment(cfg), 0) }, datadir.Disk, []string{"truncated", "damaged"}},
		{"half", func(t *testing.T, cfg Config) { os.Truncate(firstSegment(cfg), 100_000) }, datadir.Disk, []string{"100000 bytes instead of", "damaged"}},
		{"text", func(t *testing.T, cfg Config) { os.WriteFile(firstSegment(cfg), make([]byte, 200), 0o600) }, datadir.Disk, []string{"not a log segment", "damaged"}},
		{"flipped bit in an entry", func(t *testing.T, cfg Config) { flipBitAtText(t, firstSegment(cfg), markerText) }, datadir.Disk, []string{"is invalid", "damaged"}},
		{"another log", func(t *testing.T, cfg Config) {
			other := populatedWALConfig(t)
			if err := errors.Join(os.RemoveAll(filepath.Dir(firstSegment(cfg))), os.Rename(filepath.Dir(firstSegment(other)), filepath.Dir(firstSegment(cfg)))); err != nil {
				t.Fatal(err)
			}
		}, datadir.Identity, []string{"not from one directory"}},
	} {
		t.Run(row.name, func(t *testing.T) {
			cfg := populatedWALConfig(t)
			row.spoil(t, cfg)
			s, err := Open(cfg)
			if err == nil {
				s.Close()
			}
			wantError(t, err, row.kind, row.parts...)
		})
	}
}

// A directory keeps the backend that it was created with, and Open fails if the other is requested.
func TestBackendKindCannotChange(t *testing.T) {
	for _, kind := range []Kind{WAL, Bolt} {
		t.Run(string(kind), func(t *testing.T) {
			other := map[Kind]Kind{WAL: Bolt, Bolt: WAL}[kind]
			s := openOwned(t, Config{Kind: kind})
			storeEntries(t, s, 1, 10, 50)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			cfg := s.cfg
			cfg.Kind = other
			_, err := Open(cfg)
			wantError(t, err, datadir.Disk, "uses the store", string(kind), "--log-store")
			cfg.Kind = ""
			s, err = Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if (s.wal != nil) != (kind == WAL) {
				t.Errorf("a log made with %s is now kept otherwise", kind)
			}
			wantLog(t, s, 1, 10, 50)
		})
	}
}

// An entry that is corrupted under a running node is neither served nor reported to Raft as an
// error.
func TestCorruptSegmentAtRuntimeIsFatal(t *testing.T) {
	f := newFatalSpy(t)
	cfg := populatedWALConfig(t)
	cfg.OnFatal = f.report
	s := mustOpen(t, cfg)
	flipBitAtText(t, firstSegment(cfg), markerText)
	var l raft.Log
	if err := s.GetLog(1999, &l); err != nil {
		t.Fatal(err)
	}
	f.wantBlocksUntilClose(func() error { return s.GetLog(2000, &l) }, s)
	wantError(t, f.wait(), datadir.Disk, "read entry 2000", "checksum mismatch")
}
