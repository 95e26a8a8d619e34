package client

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestOlderMasterGetsNoOptionThatItWouldIgnore(t *testing.T) {
	state := newFakeState(t, 1)
	var level, statusCalls, mutations atomic.Uint32
	level.Store(3)
	state.cluster.Call = func(_ context.Context, _ *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		if _, ok := req.(*taskraftv1.GetStatusRequest); ok {
			statusCalls.Add(1)
			return &taskraftv1.GetStatusResponse{Leader: state.cluster.Info(), Position: state.cluster.Position(1), FeatureLevel: level.Load(), NewestFeatureLevel: level.Load()}, nil
		}
		mutations.Add(1)
		return &taskraftv1.SubmitTaskResponse{Id: 1, Position: state.cluster.Position(1)}, nil
	}
	c := newClient(t, state.cluster.Addrs()...)
	ctx := t.Context()
	task := Task{Deadline: time.Hour}
	rejected := func(_ any, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "with feature level 4") || mutations.Load() > 0 {
			t.Errorf("got %v, and %d changes were sent", err, mutations.Load())
		}
	}
	rejected(c.Submit(ctx, task))
	rejected(c.SubmitMany(ctx, []Task{{}, {OnDead: []Task{task}}}))
	rejected(c.SubmitBatch(ctx, Batch{OnSuccess: []Task{task}}))
	rejected(c.CreateSchedule(ctx, Schedule{Name: "nightly", Cron: "@daily", Task: task}))
	rejected(c.PreviewUpdateQueue(ctx, "mail", QueueSettings{RetainDead: time.Second}))
	rejected(nil, c.ReleaseBatches(ctx, nil, []uint64{1}))
	rejected(c.Update(ctx, 1, Changes{RunNow: true}))
	rejected(c.CountRetry(ctx, "queue=mail", RetryOptions{}))
	rejected(c.SubmitBatch(ctx, Batch{KeepResults: time.Hour}))
	rejected(c.PreviewRetention(ctx, 1))

	level.Store(4)
	statusCalls.Store(0)
	for range 2 {
		if _, err := c.Submit(ctx, task); err != nil || statusCalls.Load() != 1 {
			t.Errorf("after the upgrade: %v, and %d requests for the level, want 1", err, statusCalls.Load())
		}
	}
}
