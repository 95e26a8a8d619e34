package rpc_test

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestStartTimesAreConvertedAfterClockWasAhead(t *testing.T) {
	var ahead atomic.Int64
	ahead.Store(int64(9 * time.Hour))
	m := startMasterWith(t, nil, func(cfg *cluster.Config) {
		cfg.Simulate(cluster.Environment{
			WallClock: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) },
			Applied:   func(cluster.AppliedEntry) {},
		})
	})
	updated := submit(t, m, &v1.TaskSpec{})
	parent := submit(t, m, &v1.TaskSpec{Queue: "flows"})
	fence := pullTask(t, m, "w", 1, "flows").GetFence()
	ahead.Store(0)

	at := timestamppb.New(time.Now().Add(time.Hour))
	spec := &v1.TaskSpec{Start: &v1.TaskSpec_RunAt{RunAt: at}}
	child := func(name string) []*v1.Park { return []*v1.Park{{Name: name, Kind: v1.StepKind_STEP_CALL, Call: spec}} }
	if _, err := m.UpdateTask(t.Context(), &v1.UpdateTaskRequest{Id: updated, Changes: &v1.TaskChanges{Start: &v1.TaskChanges_RunAt{RunAt: at}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.StartWaits(t.Context(), &v1.StartWaitsRequest{WorkerId: "w", BootId: "w-boot", Task: parent, Fence: fence, Start: child("a")}); err != nil {
		t.Fatal(err)
	}
	suspension := &v1.Failure{Task: parent, Fence: fence, Suspend: &v1.Suspend{Start: child("b")}}
	if _, err := m.FailTask(t.Context(), &v1.FailTaskRequest{WorkerId: "w", BootId: "w-boot", Failure: suspension}); err != nil {
		t.Fatal(err)
	}
	want := time.Unix(0, m.node.ToStateTime(at.AsTime().UnixNano()))
	for name, id := range map[string]uint64{"update": updated, "started child": parent + 1, "awaited child": parent + 2, "submit": submit(t, m, spec)} {
		got, err := m.GetTask(t.Context(), &v1.GetTaskRequest{Id: id})
		if start := got.GetTask().GetEligibleTime().AsTime(); err != nil || start.Sub(want).Abs() > time.Minute || time.Until(start) < 9*time.Hour {
			t.Errorf("%s: starts at %v, want %v; %v", name, start, want, err)
		}
	}
}
