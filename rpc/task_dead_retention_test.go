package rpc_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestDeadLetterRetentionFollowsQueueSetting(t *testing.T) {
	const day = 24 * time.Hour
	m := startMaster(t)
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "mail", Kind: "k"})
	if _, err := m.KillTask(t.Context(), &taskraftv1.KillTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	keptFor := func(want time.Duration) {
		t.Helper()
		resp, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
		if got := resp.GetTask().GetKeptUntil().AsTime().Sub(resp.GetTask().GetFinishTime().AsTime()); err != nil || got != want {
			t.Errorf("kept for %v, %v; want %v", got, err, want)
		}
	}
	keptFor(14 * day)
	settings := &taskraftv1.QueueSettings{RetainDead: durationpb.New(30 * day)}
	resp, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "mail", Settings: settings})
	if err != nil || resp.GetQueue().GetSettings().GetRetainDead().AsDuration() != 30*day {
		t.Fatalf("%v, %v", resp, err)
	}
	keptFor(30 * day)
}
