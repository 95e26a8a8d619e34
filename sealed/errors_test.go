package sealed_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

const cardNumber = 4242424242424242

// unencodable has an encoder whose error quotes the value.
type unencodable struct{}

func (unencodable) MarshalJSON() ([]byte, error) { return nil, fmt.Errorf("bad card %d", cardNumber) }

// encoding/json quotes a number that does not fit its type, so each int8 below would reveal the card.
func TestErrorsDoNotQuoteDecryptedValues(t *testing.T) {
	_, keys := newKeys(t)
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	card := task.Define[int, int]("card")
	workflow := func(kind string, run func(context.Context) error) task.Route {
		return task.Workflow(task.Define[int, int](kind), func(ctx context.Context, _ int) (int, error) { return 0, run(ctx) })
	}
	routes := []task.Route{
		task.Workflow(task.Define[int8, int]("payload"), func(context.Context, int8) (int, error) { return 0, nil }),
		task.Workflow(task.Define[int, unencodable]("result"), func(context.Context, int) (unencodable, error) { return unencodable{}, nil }),
		workflow("step-encoding", func(ctx context.Context) error {
			_, err := worker.Step(ctx, "card", func(context.Context) (unencodable, error) { return unencodable{}, nil })
			return err
		}),
		workflow("step-decoding", func(ctx context.Context) error {
			if worker.TaskOf(ctx).Attempt > 1 {
				_, err := worker.Step(ctx, "card", func(context.Context) (int8, error) { return 0, nil })
				return err
			}
			_, err := worker.Step(ctx, "card", func(context.Context) (int, error) { return cardNumber, nil })
			return errors.Join(err, worker.Sleep(ctx, "replay", 0))
		}),
		workflow("child-result", func(ctx context.Context) error {
			_, err := task.Define[int, int8]("card").Call(ctx, "card", 0)
			if _, ok := errors.AsType[*json.UnmarshalTypeError](err); !ok {
				t.Errorf("the handler cannot inspect the cause of %v", err)
			}
			return err
		}),
		workflow("child-payload", func(ctx context.Context) error {
			_, err := task.Define[unencodable, int]("card").Call(ctx, "card", unencodable{})
			return err
		}),
		workflow("restart", func(ctx context.Context) error {
			return task.Define[unencodable, int]("restart").Restart(ctx, unencodable{})
		}),
		workflow("value", func(ctx context.Context) error { return worker.Publish(ctx, "card", unencodable{}) }),
		workflow("input", func(ctx context.Context) error {
			_, err := task.Define[int, int8]("card").Results(ctx)
			return err
		}),
	}
	handlers := task.Handlers(routes...)
	handlers["card"] = task.Workflow(card, func(context.Context, int) (int, error) { return cardNumber, nil }).Handler
	m.Work(worker.Config{Middleware: []worker.Middleware{keys.Handler}, Handlers: handlers})
	submit := func(kind string, after ...uint64) uint64 {
		sealed, err := keys.Seal(client.Task{Kind: kind, Payload: fmt.Append(nil, cardNumber), After: after})
		if err != nil {
			t.Fatal(err)
		}
		receipt, err := c.Submit(ctx, sealed)
		if err != nil {
			t.Fatal(err)
		}
		return receipt.ID
	}
	for _, route := range routes {
		record, err := c.Wait(ctx, submit(route.Kind, submit("card")))
		if err != nil || strings.Contains(record.String(), fmt.Sprint(cardNumber)) || !strings.Contains(record.GetError(), "details are hidden") {
			t.Errorf("%s: got the error %q, %v", route.Kind, record.GetError(), err)
		}
	}
}

func TestAskSealed(t *testing.T) {
	_, keys := newKeys(t)
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	till := task.Define[int, int]("till")
	m.Work(worker.Config{Middleware: []worker.Middleware{keys.Handler}, Handlers: task.Handlers(task.Workflow(till, func(ctx context.Context, card int) (int, error) {
		for {
			request, err := worker.NextRequest[int8, int](ctx, "pay", 0).Get(ctx)
			if err := errors.Join(err, request.Answer(ctx, card+int(request.Value))); err != nil {
				return 0, err
			}
		}
	}))})
	start, err := till.Task(cardNumber)
	if err != nil {
		t.Fatal(err)
	}
	to := client.Signal{UniqueKey: "till", Start: &start}
	if got, err := task.Request[int, int]("pay").AskSealed(ctx, c, keys, to, 1); got != cardNumber+1 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
	_, rejection := task.Request[int, int]("pay").AskSealed(ctx, c, keys, to, cardNumber)
	_, undecodable := task.Request[int, int8]("pay").AskSealed(ctx, c, keys, to, 0)
	if !errors.Is(rejection, client.ErrRejected) || undecodable == nil {
		t.Errorf("got %v and %v, want two errors", rejection, undecodable)
	}
	record, err := c.Find(ctx, "till")
	if shown := fmt.Sprint(record, rejection, undecodable); err != nil || strings.Contains(shown, "42424242") {
		t.Errorf("the card is visible in %s, %v", shown, err)
	}
}
