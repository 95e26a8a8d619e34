package command

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// Who stops a service may signal its programs together with the worker: systemd does.
// How a program ends then says nothing of its task, not even an exit with 0: many
// programs end so when they are told to stop. Its task is handed back. Where it is not
// certain that the program was signalled, its task rather runs once more than that half
// of it counts as the whole.
const (
	// stopEffectWindow is how soon after the worker's stop any end of a program is taken for
	// its effect.
	stopEffectWindow = time.Second
	// serviceStopWindow is within what time of the worker its guard is signalled, when all
	// processes of the service are.
	serviceStopWindow = 5 * time.Second

	// A program may end before the worker learns of its own stop. One that a signal to
	// stop has ended is held for signalStopWait. Any other is held for a small share of the
	// time that it ran, at most for maxExitStopWait, and short ones are not held at all: they
	// cost no throughput.
	signalStopWait      = 500 * time.Millisecond
	maxExitStopWait     = 100 * time.Millisecond
	exitStopWaitDivisor = 50
	shortRunThreshold   = 250 * time.Millisecond
)

// mayBeStoppedWithWorker reports whether a program that this worker did not end may have ended
// because the worker's service was stopped.
func (r *runner) mayBeStoppedWithWorker(ctx context.Context, e exitInfo, res commandResult, elapsed time.Duration) bool {
	if r.stop == nil {
		return false
	}
	if e.workerStopTime.IsZero() {
		return r.waitForStop(ctx, stopWaitTime(res, elapsed))
	}
	if exitedOnStopSignal(res) || time.Since(e.workerStopTime) < stopEffectWindow {
		return true
	}
	return registry.stopTime().Sub(e.workerStopTime).Abs() < serviceStopWindow
}

// stopWaitTime is how long the worker's own stop is waited for after a program's end.
func stopWaitTime(res commandResult, elapsed time.Duration) time.Duration {
	switch {
	case exitedOnStopSignal(res):
		return signalStopWait
	case elapsed < shortRunThreshold:
		return 0
	}
	return min(elapsed/exitStopWaitDivisor, maxExitStopWait)
}

// exitedOnStopSignal reports whether a program ended as one does that was told to stop: by
// the signal, or with the exit code that shells give it.
func exitedOnStopSignal(res commandResult) bool {
	switch syscall.Signal(res.ExitCode - 128) {
	case syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP:
		return true
	}
	return false
}

// waitForStop reports whether the worker is told to stop before d has passed.
func (r *runner) waitForStop(ctx context.Context, d time.Duration) bool {
	if d == 0 {
		select {
		case <-r.stop:
			return true
		default:
			return false
		}
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-r.stop:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// stoppedWithWorkerError is the error of a program that was stopped with the worker: its task goes back to its
// place in the queue.
func stoppedWithWorkerError(name string, state *os.ProcessState) error {
	return fmt.Errorf("%s: %s: %w", name, state, worker.ErrDraining)
}
