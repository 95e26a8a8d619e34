package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestRestoreThroughLeaderKill restores a backup into a cluster that an application is already
// calling, and kills the leader while the backup is being written to the log. The restore must
// continue with the next leader, and the application's submit must take effect after it.
func TestRestoreThroughLeaderKill(t *testing.T) {
	t.Parallel()
	const tasks = 300
	old := newCluster(t)
	producer := newClient(t, old.Addrs())
	for range tasks {
		payload := make([]byte, 60_000)
		rand.Read(payload)
		_, err := producer.Submit(withTimeout(t, time.Minute), client.Task{Queue: "bulk", Kind: "stand", Payload: payload})
		must(t, err)
	}
	var file bytes.Buffer
	must(t, producer.SaveSnapshot(withTimeout(t, time.Minute), "", 0, &file))
	must(t, old.Close())

	c := newCluster(t, "--await-restore")
	app, ctx := newClient(t, c.Addrs()), withTimeout(t, 5*time.Minute)
	shortCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if _, err := app.Get(shortCtx, 1); err == nil || shortCtx.Err() == nil {
		t.Errorf("a task of the backup was looked up before the restore: %v", err)
	}
	var early client.Receipt
	submitted, restored := make(chan error, 1), make(chan error, 1)
	go func() {
		var err error
		early, err = app.Submit(ctx, client.Task{Queue: "early", Kind: "stand"})
		submitted <- err
	}()
	leader, err := c.Leader(ctx)
	must(t, err)
	before, err := leader.AwaitStatus(ctx)
	must(t, err)
	if alarms := strings.Join(before.GetAlarms(), " "); !strings.Contains(alarms, "AWAITING_RESTORE") {
		t.Errorf("alarms before the restore: %s", alarms)
	}
	go func() {
		_, err := app.RestoreSnapshotWith(ctx, bytes.NewReader(file.Bytes()), client.RestoreOptions{})
		restored <- err
	}()
	must(t, localcluster.Poll(ctx, time.Millisecond, "the backup enters the log", func() bool {
		s, err := leader.Status(ctx)
		return err == nil && s.GetAppliedIndex() > before.GetAppliedIndex()+5
	}))
	must(t, leader.Kill())
	must(t, <-restored)
	must(t, <-submitted)
	must(t, leader.Start())
	must(t, c.AwaitCatchUp(ctx, leader))

	q, err := app.Queue(ctx, "bulk")
	must(t, err)
	if q.GetReady() != tasks || !q.GetPaused() || early.ID <= 1_000_000_000 {
		t.Error(invariant.Violation("S1", "the queue is %v, and the early submit got id %d", q, early.ID))
	}
	_, _, err = c.Digest(ctx)
	must(t, err)
}
