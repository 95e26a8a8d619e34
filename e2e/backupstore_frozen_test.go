package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var freezeStore = flag.String("freeze-store", "", "let this released binary write a backup store into testdata/stores/vN, N being its feature level")

// frozenStoreTasks is the number of tasks in a frozen store. Its full backup has the first half, and its log the rest.
const frozenStoreTasks = 20

func frozenStorePayload(id uint64) string { return fmt.Sprint("order ", id) }

// TestFrozenBackupStores restores the backup store that each release has written (C5).
func TestFrozenBackupStores(t *testing.T) {
	t.Parallel()
	if *freezeStore != "" {
		writeFrozenStore(t, *freezeStore)
	}
	stores, err := filepath.Glob("testdata/stores/v*")
	if err != nil || len(stores) == 0 {
		t.Fatalf("no frozen stores: %v", err)
	}
	for _, frozen := range stores {
		t.Run(filepath.Base(frozen), func(t *testing.T) {
			ctx, store := withTimeout(t, 2*time.Minute), t.TempDir()
			must(t, os.CopyFS(store, os.DirFS(frozen)))
			c := newCluster(t)
			for _, args := range [][]string{{"verify"}, {"restore", "--masters", strings.Join(c.Addrs(), ",")}} {
				if out, err := exec.CommandContext(ctx, binary, append([]string{"snapshot"}, append(args, "--store", store)...)...).CombinedOutput(); err != nil {
					t.Fatalf("snapshot %s: %v\n%s", args[0], err, out)
				}
			}
			restored := newClient(t, c.Addrs())
			for id := uint64(1); id <= frozenStoreTasks; id++ {
				task, err := restored.Get(ctx, id)
				if err != nil || task.GetState() != taskraftv1.TaskState_READY || string(task.GetSpec().GetPayload()) != frozenStorePayload(id) {
					t.Error(invariant.Violation("C5", "task %d is restored as %v: %v", id, task, err))
				}
			}
		})
	}
}

// writeFrozenStore uses plain gRPC, because the SDK rejects the masters of older releases.
func writeFrozenStore(t *testing.T, released string) {
	ctx, store := withTimeout(t, 2*time.Minute), t.TempDir()
	c, err := localcluster.NewCluster(released, t.TempDir(), 1)
	must(t, err)
	defer func() { must(t, c.Close()) }()
	m := c.Masters()[0]
	startAndSubmit := func(first uint64) {
		must(t, m.Start())
		_, err := c.Leader(ctx)
		must(t, err)
		must(t, localcluster.Poll(ctx, 100*time.Millisecond, "the store has a full backup", func() bool {
			return m.Args == nil || exec.CommandContext(ctx, released, "snapshot", "verify", "--store", store).Run() == nil
		}))
		tasks, err := m.Tasks()
		must(t, err)
		for id := first; id < first+frozenStoreTasks/2; id++ {
			_, err := tasks.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Queue: "orders", Payload: []byte(frozenStorePayload(id))}})
			must(t, err)
		}
	}
	startAndSubmit(1)
	must(t, m.Stop())
	m.Args = []string{"--backup-store", store, "--backup-log-interval", "300ms"}
	startAndSubmit(frozenStoreTasks/2 + 1)
	status, err := m.Status(ctx)
	must(t, err)
	time.Sleep(3 * time.Second) // simulates an idle cluster, which ships its log; the restore shows that it has
	must(t, m.Stop())
	must(t, os.CopyFS(fmt.Sprint("testdata/stores/v", status.GetFeatureLevel()), os.DirFS(store)))
}
