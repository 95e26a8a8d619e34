package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

var (
	hotelTask   = task.Define[none, bool]("hotel", useOwnQueue)
	bookingTask = task.Define[string, bool]("booking", useOwnQueue)
	agencyTask  = task.Define[int, bool]("agency", useOwnQueue)
)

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

func handleBooking(ctx context.Context, how string) (_ bool, err error) {
	tryToBook := func(ctx context.Context) (none, error) {
		if err := book(ctx, how); !strings.Contains(how, "caught") || !worker.IsPermanent(err) {
			return none{}, err
		}
		return none{}, nil
	}
	if strings.Contains(how, "in a step") {
		_, err = worker.Step(ctx, "book", tryToBook)
	} else {
		_, err = tryToBook(ctx)
	}
	if err == nil {
		_, err = worker.Step(ctx, "apologize", effectStep("apologize"))
	}
	if err != nil {
		return false, err
	}
	return worker.WaitSignal[bool](ctx, "finish", 0)
}

func book(ctx context.Context, how string) (err error) {
	ctx, saga := worker.NewSaga(ctx, "booking")
	defer func() { err = saga.Finish(err) }()
	if _, err := worker.Step(ctx, "charge", effectStep("charge")); err != nil {
		return err
	}
	saga.OnFailure("refund", compensation("refund", 0))
	if _, err := worker.Step(ctx, "reserve", effectStep("reserve")); err != nil {
		return err
	}
	release := func(ctx context.Context) (string, error) {
		if countEffects(ctx, "open") == 0 {
			return "", errors.New("the desk is closed")
		}
		return effectStep("release")(ctx)
	}
	saga.OnFailure("release", func(ctx context.Context) (err error) {
		if strings.Contains(how, "policy") {
			_, err = worker.StepWith(ctx, "call the desk", worker.StepPolicy{MaxAttempts: 2, BackoffBase: 10 * time.Millisecond}, release)
		} else if _, err = release(ctx); err != nil && ctx.Err() == nil {
			err = worker.Permanent(err)
		}
		return err
	})
	return worker.Permanent(errors.New("sold out"))
}

func handleAgency(ctx context.Context, depth int) (_ bool, err error) {
	if depth == 1 {
		return bookingTask.Call(ctx, "booking", "plain")
	}
	ctx, saga := worker.NewSaga(ctx, "agency")
	defer func() { err = saga.Finish(err) }()
	if _, err := worker.Step(ctx, "charge", effectStep("charge")); err != nil {
		return false, err
	}
	saga.OnFailure("refund", compensation("refund", 0))
	if depth > 0 {
		return agencyTask.Call(ctx, "booking", 1)
	}
	return bookingTask.Call(ctx, "booking", "plain")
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
