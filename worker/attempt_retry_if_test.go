package worker_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/taskraft/taskraft/worker"
)

func TestRetryIf(t *testing.T) {
	inStep := func(err error) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := worker.Step(ctx, "call", func(context.Context) (int, error) { return 0, err })
			return err
		}
	}
	for name, tt := range map[string]struct {
		fail    func(context.Context) error
		effects string
	}{
		"retryable":           {func(context.Context) error { return fmt.Errorf("read: %w", io.EOF) }, "run, run"},
		"other":               {func(context.Context) error { return errDeclined }, "run"},
		"with a delay":        {func(context.Context) error { return worker.RetryAfter(errDeclined, time.Millisecond) }, "run, run"},
		"panic":               {func(context.Context) error { panic("bug") }, "run, run"},
		"retryable in a step": {inStep(io.EOF), "run, run"},
		"other in a step":     {inStep(errDeclined), "run"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.config.Middleware = []worker.Middleware{worker.RetryIf(func(err error) bool { return errors.Is(err, io.EOF) })}
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				r.record("run")
				return 0, tt.fail(ctx)
			})
			r.wantEnd("DEAD", "", tt.effects)
		})
	}
}
