package main

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

var hotelTask = task.Define[none, bool]("hotel", useOwnQueue)

func handleTrip(ctx context.Context, _ none) (_ string, err error) {
	ctx, saga := worker.NewSaga(ctx, "trip")
	defer func() { err = saga.Finish(err) }()
	if _, err := worker.Step(ctx, "charge", effectStep("charge")); err != nil {
		return "", err
	}
	saga.OnFailure("refund", compensation("refund", 0))
	if _, err := worker.WaitSignal[bool](ctx, "approve", 0); err != nil {
		return "", err
	}
	if _, err := hotelTask.Call(ctx, "hotel", none{}); err != nil {
		return "", err
	}
	saga.OnFailure("check out", compensation("check out", 0))
	ticket, err := worker.Step(ctx, "ticket", func(ctx context.Context) (string, error) {
		defer awaitEffect(ctx, "print")
		return effectStep("ticket")(ctx)
	})
	if err == nil {
		saga.OnFailure("void", compensation("void", 0))
	}
	return ticket, err
}

func handleHotel(ctx context.Context, _ none) (_ bool, err error) {
	ctx, saga := worker.NewSaga(ctx, "hotel")
	defer func() { err = saga.Finish(err) }()
	if _, err := worker.Step(ctx, "reserve", effectStep("reserve")); err != nil {
		return false, err
	}
	saga.OnFailure("release", compensation("release", 0))
	return worker.WaitSignal[bool](ctx, "confirm", 0)
}

func handleDigest(ctx context.Context, _ none) ([]int, error) {
	var events []int
	for {
		event, err := worker.WaitSignal[int](ctx, "event", 20*time.Millisecond)
		if errors.Is(err, worker.ErrNotInTime) {
			break
		}
		if err != nil {
			return nil, err
		}
		events = append(events, event)
	}
	return worker.Step(ctx, "mail", func(context.Context) ([]int, error) {
		<-time.After(40 * time.Millisecond)
		return events, nil
	})
}
