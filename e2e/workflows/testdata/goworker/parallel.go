package main

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/worker"
)

// The handlers in this file have one branch that fails while another is still running.

func handleBeside(ctx context.Context, _ none) (string, error) {
	g, _ := worker.NewGroup(ctx)
	g.Go(func() error {
		_, err := worker.Step(ctx, "charge", func(ctx context.Context) (string, error) {
			if _, err := effectStep("charge")(ctx); err != nil {
				return "", err
			}
			awaitEffect(ctx, "answer")
			return effectStep("charged")(ctx)
		})
		return err
	})
	g.Go(func() error {
		_, err := worker.StepWith(ctx, "check", worker.StepPolicy{}, func(ctx context.Context) (string, error) {
			awaitEffect(ctx, "charge")
			got, err := effectStep("check")(ctx)
			if countEffects(ctx, "check") == 1 {
				err = worker.Permanent(errors.New("no stock"))
			}
			return got, err
		})
		return err
	})
	return "ordered", g.Wait()
}

func handleUnnoticed(ctx context.Context, _ none) (_ none, err error) {
	ctx, undo := worker.NewSaga(ctx, "order")
	defer func() { err = undo.Finish(err) }()
	charge := padTask.Start(ctx, "charge", 1)
	g, _ := worker.NewGroup(ctx)
	g.Go(func() error {
		_, err := charge.Get(ctx)
		if err == nil {
			undo.OnFailure("refund", compensation("refund", 0))
		}
		return err
	})
	g.Go(func() error {
		_, err := worker.StepWith(ctx, "reserve", worker.StepPolicy{}, func(ctx context.Context) (string, error) {
			awaitEffect(ctx, "fail")
			return "", worker.Permanent(errors.New("sold out"))
		})
		return err
	})
	return none{}, g.Wait()
}
