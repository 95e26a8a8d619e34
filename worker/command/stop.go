package command

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// A service manager such as systemd may signal the commands together with the worker. A command's
// exit status then says nothing about its task. That includes status 0, which many programs return
// when they are told to stop. The task is therefore released. If it is uncertain whether the
// command was signalled, it is better to run the task again than to count partial work as complete.
const (
	// exitAfterShutdownWindow is the time after the worker's stop within which any exit of a command is
	// attributed to that stop.
	exitAfterShutdownWindow = time.Second
	// serviceStopWindow detects that a service manager has signalled all processes of the service.
	// That is assumed if the worker and its guard process were told to stop within this time of
	// each other.
	serviceStopWindow = 5 * time.Second

	// When a service is stopped, a command may exit before the worker learns that it has to shut
	// down too. The worker therefore waits briefly before it reports a command's exit:
	//   - If a stop signal ended the command, it waits for shutdownWaitAfterSignal.
	//   - After any other exit, it waits for the command's running time divided by
	//     runTimeToShutdownWaitRatio, up to maxShutdownWaitAfterExit.
	//   - It skips the latter wait after commands shorter than shortRunThreshold, where it would
	//     reduce throughput.
	shutdownWaitAfterSignal    = 500 * time.Millisecond
	maxShutdownWaitAfterExit   = 100 * time.Millisecond
	runTimeToShutdownWaitRatio = 50
	shortRunThreshold          = 250 * time.Millisecond
)

// mayBeStoppedWithWorker reports whether a command that the worker did not stop may have exited
// because the worker's service was stopped.
func (r *runner) mayBeStoppedWithWorker(ctx context.Context, e exitInfo, res commandResult, elapsed time.Duration) bool {
	if r.stop == nil {
		return false
	}
	if e.workerStopTime.IsZero() {
		return r.waitForStop(ctx, shutdownWaitTime(res, elapsed))
	}
	if exitedOnStopSignal(res) || time.Since(e.workerStopTime) < exitAfterShutdownWindow {
		return true
	}
	return registry.stopTime().Sub(e.workerStopTime).Abs() < serviceStopWindow
}

// shutdownWaitTime returns how long the worker waits after a command has exited, to see whether it
// is being shut down together with the command.
func shutdownWaitTime(res commandResult, elapsed time.Duration) time.Duration {
	switch {
	case exitedOnStopSignal(res):
		return shutdownWaitAfterSignal
	case elapsed < shortRunThreshold:
		return 0
	}
	return min(elapsed/runTimeToShutdownWaitRatio, maxShutdownWaitAfterExit)
}

// exitedOnStopSignal reports whether a command was killed by SIGTERM, SIGINT or SIGHUP, or exited
// with the status that shells use for them.
func exitedOnStopSignal(res commandResult) bool {
	switch syscall.Signal(res.ExitCode - 128) {
	case syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP:
		return true
	}
	return false
}

// waitForStop waits up to d, and reports whether the worker has been told to stop.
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

// stoppedWithWorkerError returns the error for a command that was stopped together with the worker.
// It releases the task to its old position in the queue.
func stoppedWithWorkerError(name string, state *os.ProcessState) error {
	return fmt.Errorf("%s: %s: %w", name, state, worker.ErrDraining)
}
