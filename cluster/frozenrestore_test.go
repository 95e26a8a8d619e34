package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// frozenBacklog is a number of tasks that is large enough for a master to spill most of them.
const frozenBacklog = 70_000

// TestFrozenBackups restores each release's backup into the directory that the release wrote in the
// middle of that restore. Every waiting task must be restored (C5). TestFrozenDirectories opens the
// other directories that freezeRestores writes.
func TestFrozenBackups(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	if *freeze {
		freezeRestores(t)
	}
	files, err := filepath.Glob("testdata/v*/spilled.backup")
	if err != nil || len(files) == 0 {
		t.Fatalf("no frozen backups: %v", err)
	}
	for _, name := range files {
		file, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		a, err := backup.Open(bytes.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		want, err := a.LoadState(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(t.TempDir(), "n1")
		unpackArchive(t, filepath.Join(filepath.Dir(name), "restoring.tar.zst"), dir)
		n := startFrozen(t, dir, "")
		if _, err := n.RestoreWith(t.Context(), bytes.NewReader(file), restore.Options{ID: apply.RestoreID{1}}); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := n.FeatureLevel(); got != max(a.Info.Level, feature.Floor) {
			t.Errorf("%s: feature level %d after the restore, want %d: the cluster cannot roll back", name, got, max(a.Info.Level, feature.Floor))
		}
		found := 0
		n.state.View(func(m *fsm.Machine) {
			for task := range want.TasksBefore(1 << 62) {
				if got, _ := m.Task(task.ID); task.Queue == "backlog" && got != nil && bytes.Equal(got.Payload, task.Payload) && got.RequestID == task.RequestID {
					found++
				}
			}
		})
		n.shutdown(nil)
		if found != frozenBacklog {
			t.Error(invariant.Violation("C5", "%s: %d of %d waiting tasks were restored", name, found, frozenBacklog))
		}
	}
}

// freezeRestores writes a backup and three data directories:
//   - "spilled" is the source of the backup, and its snapshot refers to spilled tasks.
//   - "restoring" has half of the backup in its log.
//   - "restored" has all of the backup in its log, and a commit entry that was never applied.
func freezeRestores(t *testing.T) {
	t.Helper()
	file := freezeSpilled(t)
	for name, size := range map[string]int{"restoring": len(file) / 2, "restored": len(file)} {
		dir := filepath.Join(t.TempDir(), "n1")
		n := startFrozen(t, dir, "")
		if err := n.restore.AppendBackup(t.Context(), apply.RestoreID{1}, io.NewSectionReader(bytes.NewReader(file), 0, int64(size))); err != nil {
			t.Fatal(err)
		}
		log := logstore.Config{Path: n.dir.LogPath(), Owner: n.dir.Identity().Owner(), Logger: testLogger(t)}
		n.shutdown(nil)
		if size == len(file) {
			appendToStoppedLog(t, log, apply.RestoreEntry{ID: apply.RestoreID{1}, Offset: int64(size), Commit: true, Now: time.Now().UnixNano(), KeepTokens: true, Paused: true}.Encode())
		}
		saveFrozen(t, dir, name)
	}
	if err := os.WriteFile(fmt.Sprintf("testdata/v%d/spilled.backup", fsm.Level), file, 0o644); err != nil {
		t.Fatal(err)
	}
}

func freezeSpilled(t *testing.T) (backupFile []byte) {
	t.Helper()
	cfg := testConfig(t, []peers.Peer{{Name: "n1", Raft: frozenAddr}}, 0)
	withLocalSnapshots(0, &cfg)
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.shutdown(nil) })
	eventually(t, "it serves", func() bool { l, _ := n.Leader(); return l.Self })
	workload := &frozenWorkload{t: t, n: n}
	workload.firstHalf()
	var specs []*fsmpb.TaskSpec
	for i := range frozenBacklog {
		spec := &fsmpb.TaskSpec{Queue: "backlog", Kind: "resize", Payload: fmt.Appendf(nil, "image %d", i%1000)}
		if i%1000 == 7 {
			spec.RequestId = fmt.Sprint("upload-", i)
			spec.Labels = []*fsmpb.Label{{Key: "tenant", Value: "7"}}
		}
		specs = append(specs, spec)
		if len(specs) == backlogBatchSize {
			workload.propose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}})
			specs = nil
		}
	}
	if err := n.raftNode.Load().snapshots.Take(t.Context()); err != nil {
		t.Fatal(err)
	}
	if files, _ := filepath.Glob(filepath.Join(cfg.DataDir, "snapshots", "*", "*")); len(files) <= 2 {
		t.Fatalf("the snapshot names no spilled tasks: %s", strings.Join(files, " "))
	}
	workload.secondHalf()
	var file bytes.Buffer
	if _, err := n.Backup(t.Context(), 0, &file); err != nil {
		t.Fatal(err)
	}
	n.shutdown(nil)
	saveFrozen(t, cfg.DataDir, "spilled")
	return file.Bytes()
}

func appendToStoppedLog(t *testing.T, cfg logstore.Config, data []byte) {
	t.Helper()
	store, err := logstore.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	var last raft.Log
	if err = store.GetLog(store.Stats().Last, &last); err == nil {
		err = store.StoreLog(&raft.Log{Index: last.Index + 1, Term: last.Term, Type: raft.LogCommand, Data: data})
	}
	if err := errors.Join(err, store.Close()); err != nil {
		t.Fatal(err)
	}
}

// saveFrozen packs a stopped master's directory into testdata, together with this version's
// frozenSummary of it.
func saveFrozen(t *testing.T, dir, name string) {
	t.Helper()
	s, err := restore.OpenRecovery(t.Context(), dir, "test", testLogger(t))
	if err != nil {
		t.Fatal(err)
	}
	summary := frozenSummary{Index: s.Info.Index, Hash: s.Machine().Hash()}
	summary.Tasks, summary.Sessions, summary.Queues = s.Counts()
	b, _ := json.MarshalIndent(summary, "", "  ")
	to := fmt.Sprintf("testdata/v%d/%s", fsm.Level, name)
	if err := errors.Join(s.Close(), os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to+".json", append(b, '\n'), 0o644), packArchive(dir, to+".tar.zst")); err != nil {
		t.Fatal(err)
	}
}
