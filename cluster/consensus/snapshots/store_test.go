package snapshots

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/raftlogger"
)

func createSnapshot(t *testing.T, s *Store, index uint64) raft.SnapshotSink {
	t.Helper()
	_, tr := raft.NewInmemTransport("n1")
	sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, tr)
	if err != nil {
		t.Fatal(err)
	}
	return sink
}

func openTestStore(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, func(uint64) error { return nil }, raftlogger.New(discardLogger))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// unfinishedSnapshots returns the paths of the unfinished snapshots in the store under dir.
func unfinishedSnapshots(t *testing.T, dir string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dir, "snapshots", "*.tmp"))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func TestUnfinishedSnapshotsAreRemovedAtTheStart(t *testing.T) {
	dir := t.TempDir()
	createSnapshot(t, openTestStore(t, dir), 7) // the sink is never closed, as if the process had died
	if len(unfinishedSnapshots(t, dir)) != 1 {
		t.Fatal("nothing is left: Raft's store has changed")
	}
	openTestStore(t, dir)
	if left := unfinishedSnapshots(t, dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func TestCleanupSparesSnapshotInProgress(t *testing.T) {
	dir := t.TempDir()
	s := openTestStore(t, dir)
	going := createSnapshot(t, s, 7)
	if err := createSnapshot(t, s, 8).Cancel(); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dir, "snapshots", "1-9-0.tmp"), 0o700); err != nil { // left behind by a failed Create
		t.Fatal(err)
	}
	if err := createSnapshot(t, s, 10).Close(); err != nil {
		t.Fatal(err)
	}
	if left := unfinishedSnapshots(t, dir); len(left) != 1 {
		t.Errorf("left: %v, want the one that is being written", left)
	}
	if err := going.Close(); err != nil {
		t.Fatal(err)
	}
	if list, err := s.List(); err != nil || len(list) != 2 {
		t.Errorf("%d snapshots, err %v, want 2", len(list), err)
	}
}

func TestOtherDirectoriesAreReportedAndLeftAlone(t *testing.T) {
	dir := t.TempDir()
	first := createSnapshot(t, openTestStore(t, dir), 7)
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	at := func(name string) string { return filepath.Join(dir, "snapshots", name) }
	if err := os.CopyFS(at(first.ID()+".bak"), os.DirFS(at(first.ID()))); err != nil {
		t.Fatal(err)
	}
	others := map[string]string{
		"photos": `{"title": "holiday"}`, "2024-01-31": `{"Version": 1, "Term": 99, "Index": 99}`,
		"export": `{"ID": "..", "Version": 1}`, "notes.tmp": "",
	}
	for name, meta := range others {
		if err := errors.Join(os.Mkdir(at(name), 0o700), os.WriteFile(at(name+"/meta.json"), []byte(meta), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	others[first.ID()+".bak"] = ""
	var logged strings.Builder
	s := openTestStore(t, dir)
	s.logUnknownFiles(slog.New(slog.NewTextHandler(&logged, nil)))
	if list, err := s.List(); err != nil || len(list) != 1 || list[0].ID != first.ID() {
		t.Errorf("snapshots %v, %v; want only %s", list, err, first.ID())
	}
	for index := range uint64(3) {
		if err := createSnapshot(t, s, 10+index).Close(); err != nil {
			t.Fatal(err)
		}
	}
	if list, err := s.List(); err != nil || len(list) != 2 || list[0].Index != 12 || list[1].Index != 11 {
		t.Errorf("snapshots %v, %v; want those up to 12 and 11", list, err)
	}
	for name := range others {
		if _, err := os.Stat(at(name + "/meta.json")); err != nil || strings.Count(logged.String(), name) != 1 {
			t.Errorf("%s: %v; want it kept, and named once in the log:\n%s", name, err, &logged)
		}
	}
	if left, _ := os.ReadDir(at("")); len(left) != len(others)+RetainedSnapshots {
		t.Errorf("the directory has %v: old snapshots were not removed", left)
	}
}

var discardLogger = slog.New(slog.DiscardHandler)
