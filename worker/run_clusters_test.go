package worker_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// writeTwoClusterMap writes a cluster map with the clusters a and b. The queue "b" is in b, "both"
// is in both, and all other queues are in a.
func writeTwoClusterMap(t *testing.T, a, b []string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "clusters.json")
	data, err := json.Marshal(map[string]any{
		"clusters": map[string]any{"a": map[string]any{"masters": a}, "b": map[string]any{"masters": b}},
		"queues":   map[string]any{"b": "b", "both": []string{"b", "a"}, "*": "a"},
	})
	if err == nil {
		err = os.WriteFile(file, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// startWorker runs a worker until the test ends.
func startWorker(t *testing.T, cfg worker.Config) {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- worker.Run(ctx, cfg) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the worker ended: %v", err)
		}
	})
}

func TestWorkerServesSeveralClusters(t *testing.T) {
	a, b := tasktest.Start(t), tasktest.Start(t)
	var runs, running, maxRunning atomic.Int32
	startWorker(t, worker.Config{
		Clusters: writeTwoClusterMap(t, a.Addrs(), b.Addrs()), Slots: 3, Queues: []worker.Queue{{Name: "a"}, {Name: "b"}, {Name: "both"}},
		Default: func(_ context.Context, t *worker.Task) (worker.Result, error) {
			runs.Add(1)
			n := running.Add(1)
			defer running.Add(-1)
			for old := maxRunning.Load(); n > old && !maxRunning.CompareAndSwap(old, n); old = maxRunning.Load() {
			}
			time.Sleep(time.Millisecond) // simulates work
			return worker.Result{Data: []byte(t.Cluster)}, nil
		},
	})
	var handles []*client.Handle
	var want []string
	for range 100 {
		for _, at := range []struct {
			m            *tasktest.Master
			queue, place string
		}{{a, "a", "a"}, {b, "b", "b"}, {a, "both", "a"}, {b, "both", "b"}} {
			handles = append(handles, at.m.Client().SubmitAsync(t.Context(), client.Task{Queue: at.queue}))
			want = append(want, at.place)
		}
	}
	for i, h := range handles {
		got, err := h.Result()
		if err != nil || string(got.GetResult()) != want[i] {
			t.Fatalf("task %d: %v, %v, want cluster %s", i, got, err, want[i])
		}
		// A slot can move to the other cluster while an assignment is on its way. The task is then released.
		for _, attempt := range got.GetEnded() {
			if cause := attempt.GetCause(); cause != "completed" && cause != "released" {
				t.Errorf("task %d has an attempt that ended as %s", i, cause)
			}
		}
	}
	if int(runs.Load()) != len(handles) {
		t.Error(invariant.Violation("S7", "the handler ran %d times for %d tasks", runs.Load(), len(handles)))
	}
	if maxRunning.Load() > 3 {
		t.Errorf("%d handlers ran at once in 3 slots", maxRunning.Load())
	}
}

// Follow-ups and child tasks are submitted in a log entry of their parent's cluster, so their
// queues must be in that cluster.
func TestFollowUpsAndChildrenStayInTheirCluster(t *testing.T) {
	a, b := tasktest.Start(t), tasktest.Start(t)
	startWorker(t, worker.Config{
		Clusters: writeTwoClusterMap(t, a.Addrs(), b.Addrs()), Queues: []worker.Queue{{Name: "a"}, {Name: "b"}},
		Handlers: map[string]worker.Handler{
			"follow": func(_ context.Context, t *worker.Task) (worker.Result, error) {
				return worker.Result{FollowUp: []*taskraftv1.TaskSpec{{Queue: string(t.Payload)}}}, nil
			},
			"call": worker.Workflow(func(ctx context.Context, t *worker.Task) (worker.Result, error) {
				return worker.CallTask(ctx, "c", &taskraftv1.TaskSpec{Queue: string(t.Payload)})
			}),
		},
	})
	for _, kind := range []string{"follow", "call"} {
		got, err := a.Client().SubmitAsync(t.Context(), client.Task{Queue: "a", Kind: kind, Payload: []byte("b")}).Result()
		if got.GetState() != taskraftv1.TaskState_DEAD || !strings.Contains(err.Error(), "queue b is in cluster b, but a follow-up must stay in its task's cluster, a") {
			t.Errorf("%s: %v, %v", kind, got.GetState(), err)
		}
	}
	if _, err := a.Client().SubmitAsync(t.Context(), client.Task{Queue: "a", Kind: "follow", Payload: []byte("both")}).Result(); err != nil {
		t.Errorf("a follow-up in a queue that moves: %v", err)
	}
}

func TestInvalidMultiClusterConfigs(t *testing.T) {
	file := writeTwoClusterMap(t, []string{"127.0.0.1:1"}, []string{"127.0.0.1:1"})
	none := func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil }
	for want, cfg := range map[string]worker.Config{
		"ExitWhenDone requires all queues to be in one cluster":    {Clusters: file, Queues: []worker.Queue{{Name: "both"}}, ExitWhenDone: true},
		"a worker with resources (Has) can serve only one cluster": {Clusters: file, Queues: []worker.Queue{{Name: "both"}}, Has: map[string]uint64{"gpu": 1}},
		"open ": {Clusters: file + ".none"},
	} {
		cfg.Default = none
		if err := worker.Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
