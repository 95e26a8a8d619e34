package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const migratedTasks = 100

// migrate forms a cluster of a release from before the previous one, and kills it. One master stays lost. The
// other two start with the version under test, and are killed ever later during their first starts. They must
// then have all tasks, and the third must be able to follow.
func migrate(ctx context.Context, c *localcluster.Cluster, o options) (err error) {
	for _, m := range c.Masters() {
		m.Binary = o.older
	}
	if err := c.Start(); err != nil {
		return err
	}
	if err := submitToOlderRelease(ctx, c); err != nil {
		return err
	}
	admin, err := client.New(client.Config{Masters: c.Addrs()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, admin.Close()) }()
	if _, err := admin.Submit(ctx, client.Task{}); err == nil || !strings.Contains(err.Error(), "too old") {
		return fmt.Errorf("a submit to the older release: got %v, want an error that says it is too old", err)
	}
	for _, m := range c.Masters() {
		m.Binary = ""
		if err := m.Kill(); err != nil {
			return err
		}
	}
	first, second, lost := c.Masters()[0], c.Masters()[1], c.Masters()[2]
	for uptime := 50 * time.Millisecond; uptime < 2*time.Second; uptime += uptime / 3 {
		if err := errors.Join(first.Start(), second.Start(), sleep.For(ctx, uptime), first.Kill(), second.Kill()); err != nil {
			return err
		}
	}
	if err := errors.Join(first.Start(), second.Start()); err != nil {
		return err
	}
	if err := checkMigratedTasks(ctx, admin); err != nil {
		return err
	}
	if err := lost.Start(); err != nil {
		return err
	}
	if err := c.AwaitCatchUp(ctx, lost); err != nil {
		return err
	}
	if status, err := lost.Status(ctx); err != nil || status.GetFeatureLevel() != feature.Floor {
		return fmt.Errorf("the returned master is at feature level %d, want %d: %w", status.GetFeatureLevel(), feature.Floor, err)
	}
	_, _, err = c.Digest(ctx)
	return err
}

func migratedPayload(id uint64) string { return fmt.Sprint("order ", id) }

// submitToOlderRelease uses plain gRPC, because the SDK rejects such masters.
func submitToOlderRelease(ctx context.Context, c *localcluster.Cluster) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	tasks, err := leader.Tasks()
	if err != nil {
		return err
	}
	req := new(taskraftv1.SubmitTasksRequest)
	for id := range uint64(migratedTasks) {
		req.Tasks = append(req.Tasks, &taskraftv1.TaskSpec{Queue: "orders", Payload: []byte(migratedPayload(id + 1))})
	}
	_, err = tasks.SubmitTasks(ctx, req)
	return err
}

func checkMigratedTasks(ctx context.Context, admin *client.Client) error {
	for id := uint64(1); id <= migratedTasks; id++ {
		t, err := admin.Get(ctx, id)
		if err != nil {
			return fmt.Errorf("after the migration: %w", err)
		}
		if t.GetState() != taskraftv1.TaskState_READY || string(t.GetSpec().GetPayload()) != migratedPayload(id) {
			return invariant.Violation("C5", "after the migration, task %d is %v", id, t)
		}
	}
	return nil
}
