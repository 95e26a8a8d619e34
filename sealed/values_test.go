package sealed_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestValuesAndRequestsAreSealed(t *testing.T) {
	_, keys := newKeys(t)
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	m.Work(worker.Config{Middleware: []worker.Middleware{keys.Handler}, Default: worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
		for {
			request, err := worker.NextRequest[string, string](ctx, "echo", 0).Get(ctx)
			if err == nil {
				err = errors.Join(worker.Publish(ctx, "last", request.Value), request.Answer(ctx, request.Value+"!"))
			}
			if err != nil {
				return worker.Result{}, err
			}
		}
	})})
	open := func(v client.Value, err error) (text string) {
		t.Helper()
		if err == nil {
			v, err = keys.OpenValue(v)
		}
		if err := errors.Join(err, v.Decode(&text)); err != nil {
			t.Fatal(err)
		}
		return text
	}
	request, err := keys.SealSignal(client.Signal{UniqueKey: "k", Name: "echo", Value: "secret", Start: &client.Task{Kind: "echo"}})
	if err != nil {
		t.Fatal(err)
	}
	answer := open(c.Ask(ctx, request))
	last := open(c.Value(ctx, client.ValueQuery{UniqueKey: "k", Name: "last"}))
	plain := open(c.Ask(ctx, client.Signal{UniqueKey: "k", Name: "echo", Value: "plain"}))
	if answer != "secret!" || last != "secret" || plain != "plain!" {
		t.Errorf("the answers are %q and %q, and the value is %q", answer, plain, last)
	}

	halfSealed := client.Signal{UniqueKey: "k", Name: "echo", Value: "secret", Start: request.Start}
	if _, err := c.Ask(ctx, halfSealed); err == nil || !strings.Contains(err.Error(), "is not encrypted") {
		t.Errorf("a plain request with an encrypted task: got %v, want it to be rejected", err)
	}

	misdirected, err := keys.SealSignal(client.Signal{UniqueKey: "k", Name: "other", Value: "secret"})
	misdirected.Name = "echo"
	if _, rejected := c.Ask(ctx, misdirected); err != nil || !errors.Is(rejected, client.ErrRejected) {
		t.Errorf("a request that was sealed for another name: %v, %v", err, rejected)
	}

	record, err := c.Find(ctx, "k")
	stored, _ := proto.Marshal(record)
	if err != nil || bytes.Contains(stored, []byte("secret")) {
		t.Errorf("the master can read the task: %v, %v", record, err)
	}
}

func TestRequestWithUnknownKeyFailsTheAttempt(t *testing.T) {
	_, keys := newKeys(t)
	_, foreign := newKeys(t)
	m, ctx := tasktest.Start(t), t.Context()
	m.Work(worker.Config{Middleware: []worker.Middleware{keys.Handler}, Default: worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
		_, err := worker.NextRequest[string, string](ctx, "echo", 0).Get(ctx)
		return worker.Result{}, err
	})})
	start, err := keys.Seal(client.Task{Kind: "echo", MaxAttempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	receipt, err := m.Client().Submit(ctx, start)
	if err != nil {
		t.Fatal(err)
	}
	request, err := foreign.SealSignal(client.Signal{Task: receipt.ID, Name: "echo", Value: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := m.Client().Ask(ctx, request); !errors.Is(err, client.ErrNoAnswer) {
		t.Fatalf("got %v, want no answer", err)
	}
	if record, err := m.Client().Get(ctx, receipt.ID); err != nil || record.GetReason() != "max_attempts" {
		t.Errorf("got %v and %v, want an ordinary failure", record, err)
	}
}
