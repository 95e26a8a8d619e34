package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

type (
	// Order is the task's payload: the item that a customer has ordered.
	Order struct{ Item string }
	// Approval is the payload of the signal with which a person approves an order.
	Approval struct{ By string }
	// Parcel is the task's result: the shipped parcel.
	Parcel struct{ Number, ApprovedBy string }
)

// ProcessOrder defines the task that processes one order.
var ProcessOrder = task.Define[Order, Parcel]("order", func(t *client.Task) { t.Queue = "orders" })

// shop performs the irreversible side effects of an order.
type shop struct {
	ledger          string
	approvalTimeout time.Duration
}

// processOrder is the handler. It runs again from the top after every crash and every wait, and
// steps that are already recorded return their results immediately.
func (s shop) processOrder(ctx context.Context, o Order) (Parcel, error) {
	payment, err := worker.Step(ctx, "pay", func(ctx context.Context) (string, error) { return s.callService(ctx, "paid") })
	if err != nil {
		return Parcel{}, err
	}
	if _, err := worker.Step(ctx, "pack", func(ctx context.Context) (string, error) { return s.callService(ctx, "packed") }); err != nil {
		return Parcel{}, err
	}
	approval, err := worker.WaitSignal[Approval](ctx, "approve", s.approvalTimeout)
	if errors.Is(err, worker.ErrNotInTime) {
		if _, err := worker.Step(ctx, "pay back", func(ctx context.Context) (string, error) { return s.callService(ctx, "paid back") }); err != nil {
			return Parcel{}, err
		}
		return Parcel{}, worker.Permanent(fmt.Errorf("nobody has approved payment %s", payment))
	}
	if err != nil {
		return Parcel{}, err
	}
	number, err := worker.Step(ctx, "ship", func(ctx context.Context) (string, error) { return s.callService(ctx, "shipped") })
	if err != nil {
		return Parcel{}, err
	}
	if err := worker.Sleep(ctx, "on its way", 100*time.Millisecond); err != nil {
		return Parcel{}, err
	}
	_, err = worker.Step(ctx, "write", func(ctx context.Context) (string, error) { return s.callService(ctx, "written to") })
	return Parcel{Number: number, ApprovedBy: approval.By}, err
}

// callService simulates a call to a bank or a carrier by appending a line to the ledger. A real
// service would use the step key as an idempotency key, and so would not act twice.
func (s shop) callService(ctx context.Context, action string) (receipt string, err error) {
	f, err := os.OpenFile(s.ledger, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return "", err
	}
	t := worker.TaskOf(ctx)
	_, err = fmt.Fprintf(f, "%d\t%d\t%s\t%s\n", t.ID, t.Fence, worker.StepKey(ctx), action)
	return worker.StepKey(ctx), errors.Join(err, f.Close())
}
