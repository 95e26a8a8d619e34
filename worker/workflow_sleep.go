package worker

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxSleep = 100 * 365 * 24 * time.Hour

// Sleep is a durable timer: it waits for d, up to 100 years, without occupying a slot.
func Sleep(ctx context.Context, name string, d time.Duration) error {
	_, err := StartSleep(ctx, name, d).Get(ctx)
	return err
}

// StartSleep is like [Sleep], but returns a [Future], whose result is the time at which the sleep
// finished. In a [Select], it acts as a durable timeout for the other futures.
func StartSleep(ctx context.Context, name string, d time.Duration) *Future[time.Time] {
	p := &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SLEEP, Name: name, Patience: durationpb.New(max(d, 0))}
	wf, err := ensureRun(ctx)
	if err == nil {
		err = checkWaitDuration(name, d)
	}
	if err == nil {
		_, err = wf.claimAndFind(parkID(p))
	}
	if err == nil {
		err = wf.queueWaits(ctx, name, p)
	}
	if err != nil {
		return FailedFuture[time.Time](err)
	}
	return Then(wf.newFuture(p), func(_ context.Context, done *taskraftv1.Step) (time.Time, error) {
		return done.GetTime().AsTime(), nil
	})
}

// checkWaitDuration returns an error for a duration that the masters would reject.
func checkWaitDuration(name string, d time.Duration) error {
	if d > maxSleep {
		return Permanent(fmt.Errorf("wait %q lasts %d days, want at most 100 years", name, d/(24*time.Hour)))
	}
	return nil
}
