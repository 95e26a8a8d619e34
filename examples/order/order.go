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
	// Order is what somebody wants.
	Order struct{ Item string }
	// Approval is what a person says to it.
	Approval struct{ By string }
	// Parcel is what he gets.
	Parcel struct{ Number, ApprovedBy string }
)

// ProcessOrder is the kind of task that takes an order.
var ProcessOrder = task.Define[Order, Parcel]("order", func(t *client.Task) { t.Queue = "orders" })

// shop does what cannot be taken back.
type shop struct {
	ledger          string
	approvalTimeout time.Duration // for the approval
}

// processOrder is the handler. It starts at its top after every crash and every wait; what is recorded
// returns at once.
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

// callService stands for a call to a bank or a carrier, which would take the key and not do the same twice.
func (s shop) callService(ctx context.Context, action string) (receipt string, err error) {
	f, err := os.OpenFile(s.ledger, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return "", err
	}
	t := worker.TaskOf(ctx)
	_, err = fmt.Fprintf(f, "%d\t%d\t%s\t%s\n", t.ID, t.Fence, worker.StepKey(ctx), action)
	return worker.StepKey(ctx), errors.Join(err, f.Close())
}
