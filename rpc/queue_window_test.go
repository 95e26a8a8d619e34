package rpc_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// If a shorter idempotency window brings a key's expiry forward, the leader proposes a tick for the
// new expiry.
func TestShorterWindowFreesStoredKeys(t *testing.T) {
	m := startMaster(t)
	setWindow := func(d time.Duration) error {
		settings := &taskraftv1.QueueSettings{IdempotencyWindow: durationpb.New(d)}
		_, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "mail", Settings: settings})
		return err
	}
	for _, d := range []time.Duration{0, time.Second - 1, 366 * 24 * time.Hour} {
		if err := setWindow(d); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a window of %v: %v", d, err)
		}
	}
	spec := &taskraftv1.TaskSpec{Queue: "mail", Kind: "k", RequestId: "order-17"}
	first := submit(t, m, spec)
	if _, err := m.KillTask(t.Context(), &taskraftv1.KillTaskRequest{Id: first}); err != nil {
		t.Fatal(err)
	}
	if again := submit(t, m, spec); again != first {
		t.Fatalf("the repeat made task %d beside %d", again, first)
	}
	if err := setWindow(time.Second); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	expired := func() bool { return submit(t, m, spec) != first }
	if err := localcluster.Poll(ctx, 20*time.Millisecond, "the key makes a new task", expired); err != nil {
		t.Error(err)
	}
}
