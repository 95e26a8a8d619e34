package command

import (
	"context"
	"errors"
	"os/exec"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// initialReapDelay is the first pause in which killed processes of a group may die.
const initialReapDelay = 5 * time.Millisecond

// exitInfo is how a program came to its end, beside its exit status.
type exitInfo struct {
	cause          error     // why this worker ended it; nil: it did not
	workerStopTime time.Time // when the worker was told to stop meanwhile; zero: it was not
}

// supervise runs cmd in its own process group until nothing of the group is left.
// What left the group is known by its mark, a variable of its environment. The error is
// about the start only: how the program ended is in cmd.ProcessState.
func (r *runner) supervise(ctx context.Context, cmd *exec.Cmd, t *worker.Task, ws workspace) (exitInfo, error) {
	output, err := openPipes(cmd)
	if err != nil {
		return exitInfo{}, err
	}
	awaitExec, err := r.startCommand(cmd, ws)
	if output.closeWriteEnds(); err != nil {
		output.drain()
		return exitInfo{}, err
	}
	pgid := cmd.Process.Pid
	registry.setProcessGroup(ws.runID, pgid)
	exited := make(chan struct{})
	var execErr error
	go func() {
		defer close(exited)
		execErr = awaitExec()
		r.waitAndCleanUp(ctx, cmd, t, output, ws.runID)
	}()
	e := r.waitForExitOrStop(ctx, exited)
	if e.cause == nil {
		return e, execErr
	}
	grace := r.grace
	if errors.Is(e.cause, worker.ErrSelfFenced) {
		grace = 0 // the task may be about to start elsewhere
	} else {
		r.signalGroup(pgid, syscall.SIGTERM)
	}
	if !isClosedWithin(exited, grace) {
		r.signalGroup(pgid, syscall.SIGKILL)
		r.killRun(ws.runID)
		if !isClosedWithin(exited, r.stuckTimeout) {
			r.log.Error("program is stuck: it survives SIGKILL and keeps its slot", "worker", t.Worker, "task", t.ID, "attempt", t.Attempt, "pid", pgid)
			<-exited
		}
	}
	return e, nil
}

// startCommand starts a program's process. Unless it fails, the caller calls settle, which returns when the
// program runs in that process, or says why it does not.
func (r *runner) startCommand(cmd *exec.Cmd, ws workspace) (awaitExec func() error, err error) {
	if awaitExec, err = r.prepareCmd(cmd, ws); err != nil {
		return nil, err
	}
	registry.launch(func() { err = startProcess(cmd) })
	if err != nil {
		_ = awaitExec() // it only closes files
		return nil, err
	}
	return awaitExec, nil
}

// waitAndCleanUp returns when the program and its process group have ended and their output
// is read.
func (r *runner) waitAndCleanUp(ctx context.Context, cmd *exec.Cmd, t *worker.Task, output outputPipes, runID string) {
	pgid := cmd.Process.Pid
	tracked := awaitExit(pgid)
	err := cmd.Wait()
	if isRunTask(t) {
		r.awaitLeftovers(ctx, pgid, output)
	}
	killed := tracked && isGroupRunning(pgid)
	if killed { // it has members, so its number is no other's
		r.signalGroup(pgid, syscall.SIGKILL)
	}
	registry.killCgroup(runID)
	registry.processGroupExited(pgid)
	if ctx.Err() != nil {
		r.killRun(runID)
	}
	if drained := output.drain(); !drained || errors.Is(err, exec.ErrWaitDelay) {
		r.killRun(runID)
		killed = killed || tracked && !drained
	}
	if killed && ctx.Err() == nil {
		r.warnAboutKilledLeftovers(ctx, t)
	}
	reapGroup(pgid, initialReapDelay)
}

// waitForExitOrStop returns when the program has ended, or has to be.
func (r *runner) waitForExitOrStop(ctx context.Context, exited <-chan struct{}) (e exitInfo) {
	stop := r.stop
	for {
		select {
		case <-exited:
			if ctx.Err() != nil {
				e.cause = context.Cause(ctx)
			}
			return e
		case <-ctx.Done():
			e.cause = context.Cause(ctx)
			return e
		case <-r.stopNow:
			e.cause = worker.ErrDraining
			return e
		case <-stop:
			stop, e.workerStopTime = nil, time.Now()
		}
	}
}

func isClosedWithin(done <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}
