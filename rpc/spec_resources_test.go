package rpc_test

import (
	"maps"
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A polling worker gets the tasks that fit into the resources that it declares in each request.
func TestPollingWorkerGetsTasksThatFitItsResources(t *testing.T) {
	m := startMaster(t)
	for range 4 {
		submit(t, m, &spec{Needs: map[string]uint64{"gpu": 1, "mem": 8 << 30}})
	}
	large := submit(t, m, &spec{Needs: map[string]uint64{"gpu": 9}})
	var held []uint64
	poll := func(seq uint64, has map[string]uint64, want int) {
		t.Helper()
		resp, err := m.RequestTask(t.Context(), &taskraftv1.RequestTaskRequest{
			WorkerId: "w1", BootId: "b", Queues: []*taskraftv1.QueueWeight{{Queue: "default"}}, Slots: 50, Max: 50, PollSeq: seq, Held: held, Has: has,
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range resp.GetAssignments() {
			held = append(held, a.GetFence())
		}
		if n := len(resp.GetAssignments()); n != want {
			t.Errorf("with %v it got %d tasks, want %d", has, n, want)
		}
	}
	poll(1, nil, 0)
	poll(2, map[string]uint64{"gpu": 2}, 0)
	poll(3, map[string]uint64{"gpu": 2, "mem": 64 << 30}, 2)
	poll(4, map[string]uint64{"gpu": 8, "mem": 24 << 30}, 1)
	w, err := m.GetWorker(t.Context(), &taskraftv1.GetWorkerRequest{WorkerId: "w1"})
	if err != nil {
		t.Fatal(err)
	}
	if got := w.GetWorker(); !maps.Equal(got.GetHas(), map[string]uint64{"gpu": 8, "mem": 24 << 30}) || !maps.Equal(got.GetTaken(), map[string]uint64{"gpu": 3, "mem": 24 << 30}) {
		t.Errorf("the worker is %v", got)
	}
	if got, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: large}); err != nil || got.GetTask().GetWaitsForWorker() != "queue default, amount gpu=9" {
		t.Errorf("the large task waits for %q, %v", got.GetTask().GetWaitsForWorker(), err)
	}
	q, err := m.GetQueue(t.Context(), &taskraftv1.GetQueueRequest{Name: "default"})
	if err != nil {
		t.Fatal(err)
	}
	if u := q.GetQueue().GetUnserved(); len(u) != 1 || u[0].GetNeeds()["gpu"] != 9 {
		t.Errorf("waiting for a worker: %v", u)
	}
}
