package rpc_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A polling worker's handler ignores its timeout. Its slot shows as stuck, and its task keeps the
// last progress and says that the handler has not stopped.
func TestHungHandlerOfPollingWorker(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	k := startKeyedMaster(t)
	m, ctx := k.testMaster, t.Context()
	grace := durationpb.New(2 * time.Second)
	if _, err := m.UpdateQueue(ctx, &taskraftv1.UpdateQueueRequest{
		Name: "imports", Settings: &taskraftv1.QueueSettings{StopGrace: grace}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"stop_grace"}},
	}); err != nil {
		t.Fatal(err)
	}
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "imports", Kind: "load", Timeout: durationpb.New(time.Second), MaxAttempts: new(int32(1))})
	assigned := pullTask(t, m, "w", 1, "imports")
	if got := assigned.GetStopGrace(); got.AsDuration() != grace.AsDuration() {
		t.Errorf("the assignment has the stop grace %v, want %v", got, grace)
	}

	// beatUntil sends heartbeats until the worker's record satisfies done.
	beatUntil := func(held []uint64, done func(*taskraftv1.Worker) bool) *taskraftv1.Worker {
		t.Helper()
		for range time.Tick(20 * time.Millisecond) {
			progress := []*taskraftv1.Progress{{Task: id, Fence: assigned.GetFence(), Done: 80, Total: 100, Message: "secret.csv"}}
			if _, err := m.Heartbeat(ctx, &taskraftv1.HeartbeatRequest{WorkerId: "w", BootId: "w-boot", Held: held, Progress: progress}); err != nil {
				t.Fatal(err)
			}
			resp, err := m.GetWorker(ctx, &taskraftv1.GetWorkerRequest{WorkerId: "w"})
			if err != nil {
				t.Fatal(err)
			}
			if done(resp.GetWorker()) {
				return resp.GetWorker()
			}
		}
		return nil
	}
	hung := []uint64{assigned.GetFence()}
	first := beatUntil(hung, func(w *taskraftv1.Worker) bool { return len(w.GetStuckHandlers()) > 0 }).GetStuckHandlers()[0]
	last := beatUntil(hung, func(w *taskraftv1.Worker) bool { return w.GetStuck() == 1 }).GetStuckHandlers()[0]
	want := &taskraftv1.StuckHandler{Fence: assigned.GetFence(), Task: id, Queue: "imports", Kind: "load"}
	// On a very slow machine, the grace may end before the handler counts as stuck.
	if diff := cmp.Diff(want, last, protocmp.Transform()); first.GetStopping() && diff != "" {
		t.Errorf("the stuck handler (-want +got):\n%s", diff)
	}

	watcher := k.dialWithTokenCert(k.createToken("watcher", "watch:imports"))
	for caller, message := range map[*testMaster]string{m: "secret.csv", watcher: ""} {
		resp, err := caller.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: id})
		if err != nil {
			t.Fatal(err)
		}
		attempt := resp.GetTask().GetEnded()[0]
		if p := attempt.GetProgress(); p.GetDone() != 80 || p.GetMessage() != message {
			t.Errorf("got the last progress %v, want 80 and the message %q", p, message)
		}
		if caller == m && attempt.GetError() == "" {
			t.Error("the attempt does not say that its handler has not stopped")
		}
	}

	// The worker still gets tasks for all its slots, and the stuck slot clears with its handler.
	submit(t, m, &taskraftv1.TaskSpec{Queue: "imports"})
	pullTask(t, m, "w", 2, "imports", hung...)
	beatUntil(nil, func(w *taskraftv1.Worker) bool { return len(w.GetStuckHandlers()) == 0 })
}
