package task_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func hasReason(err error, want string) bool {
	rejection, ok := errors.AsType[*client.Error](err)
	return ok && rejection.Reason == want
}

func TestHandlerSubmitsItsSuccessor(t *testing.T) {
	m := tasktest.Start(t)
	c := m.Client()
	for name, submit := range map[string]func(context.Context, client.Task) error{
		"Submit": func(ctx context.Context, t client.Task) error {
			_, err := c.Submit(ctx, t)
			return err
		},
		"SubmitMany": func(ctx context.Context, t client.Task) error {
			_, err := c.SubmitMany(ctx, []client.Task{t})
			return err
		},
		"SubmitAsync": func(ctx context.Context, t client.Task) error {
			<-c.SubmitAsync(ctx, t).Accepted()
			return nil
		},
	} {
		next := client.Task{Kind: name, UniqueKey: "poll", Delay: time.Hour}
		m.Work(worker.Config{Handlers: map[string]worker.Handler{name: func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			return worker.Result{}, submit(ctx, next)
		}}})
		first, err := c.SubmitAsync(t.Context(), client.Task{Kind: name, UniqueKey: "poll"}).Result()
		if err != nil {
			t.Fatal(err)
		}
		successor, err := c.Find(t.Context(), "poll", client.WithKeyScope(client.KeyScope{Kind: name}))
		if err != nil || successor.GetId() <= first.GetId() {
			t.Errorf("%s: the key belongs to task %d after task %d: %v", name, successor.GetId(), first.GetId(), err)
		}
	}
	if _, err := c.Find(t.Context(), "poll"); !hasReason(err, reason.KeyAmbiguous) {
		t.Errorf("a look-up without a scope: %v", err)
	}
	if _, err := c.SendSignal(t.Context(), client.Signal{UniqueKey: "poll", Name: "s", Scope: client.KeyScope{Queue: "default", Kind: "Submit"}}); err != nil {
		t.Errorf("a signal with a scope: %v", err)
	}
}

func TestInvalidScheduleFailsTheWorker(t *testing.T) {
	err := worker.Run(t.Context(), worker.Config{
		Masters:   tasktest.Start(t).Addrs(),
		Default:   func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil },
		Schedules: []client.Schedule{{Name: "nightly", Cron: "61 * * * *"}},
	})
	if !hasReason(err, reason.InvalidField) || !strings.Contains(err.Error(), "schedule nightly") {
		t.Errorf("got %v", err)
	}
}

func TestWorkerCreatesOnlyTheSchedulesThatHaveChanged(t *testing.T) {
	master := tasktest.Start(t)
	// deploy runs a worker until it has stored the schedule "last", and returns the schedules that it has sent.
	deploy := func(cron string) (sent []string) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		observe := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, conn, opts...)
			if create, ok := req.(*taskraftv1.CreateScheduleRequest); ok && err == nil {
				sent = append(sent, create.GetName())
				if create.GetName() == "last" {
					stop()
				}
			}
			return err
		}
		err := worker.Run(ctx, worker.Config{
			Masters: master.Addrs(), DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(observe)},
			Default:   func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil },
			Schedules: []client.Schedule{{Name: "first", Cron: "@yearly"}, {Name: "last", Cron: cron}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return sent
	}
	if first, second := deploy("@yearly"), deploy("@monthly"); !slices.Equal(first, []string{"first", "last"}) || !slices.Equal(second, []string{"last"}) {
		t.Errorf("the first worker has sent %v, and the second %v", first, second)
	}
}

func TestStartAfterExpiryIsRejected(t *testing.T) {
	c := tasktest.Start(t).Client()
	receipt, err := c.Submit(t.Context(), client.Task{ExpiresIn: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Update(t.Context(), receipt.ID, client.Changes{Delay: day}); !hasReason(err, reason.NeverRuns) {
		t.Errorf("an update: %v", err)
	}
	if _, err := c.Submit(t.Context(), client.Task{Deadline: time.Hour, RunAt: time.Now().Add(day)}); !hasReason(err, reason.InvalidField) {
		t.Errorf("a submit: %v", err)
	}
}
