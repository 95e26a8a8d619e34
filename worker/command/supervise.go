package command

import (
	"context"
	"errors"
	"os/exec"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// initialReapDelay is the first delay that gives the killed processes of a group time to exit.
const initialReapDelay = 5 * time.Millisecond

// exitInfo describes the circumstances of a command's exit, apart from its exit status.
type exitInfo struct {
	cause          error     // why the worker stopped the command; nil if it did not
	workerStopTime time.Time // when the worker was told to stop during the command; zero if it was not
}

// supervise runs cmd in its own process group until no process of the group is left. It stops the
// group if ctx is done. Processes that have left the group are found by the run id in their
// environment. The error only reports a failure to start. The exit status is in cmd.ProcessState.
func (r *runner) supervise(ctx context.Context, cmd *exec.Cmd, t *worker.Task, ws workspace) (exitInfo, error) {
	output, err := openPipes(cmd)
	if err != nil {
		return exitInfo{}, err
	}
	awaitExec, err := r.startCommand(cmd, ws)
	output.closeWriteEnds()
	if err != nil {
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
		r.waitAndCleanUp(ctx, cmd, output, ws.runID)
	}()
	e := r.waitForExitOrStop(ctx, exited)
	if e.cause == nil {
		return e, execErr
	}
	grace := r.killGracePeriod
	if errors.Is(e.cause, worker.ErrSelfFenced) {
		grace = 0 // the task may be about to start elsewhere
	} else {
		r.signalGroup(pgid, syscall.SIGTERM)
	}
	if !isClosedWithin(exited, grace) {
		r.signalGroup(pgid, syscall.SIGKILL)
		r.killRun(ws.runID)
		if !isClosedWithin(exited, r.stuckTimeout) {
			r.log.Error("command is stuck: it survives SIGKILL and keeps its slot", "worker", t.Worker, "task", t.ID, "attempt", t.Attempt, "pid", pgid)
			<-exited
		}
	}
	return e, nil
}

// startCommand starts a command's process. If it succeeds, the caller must call awaitExec, which
// returns nil once the process has executed the program, or the reason why it could not.
func (r *runner) startCommand(cmd *exec.Cmd, ws workspace) (awaitExec func() error, err error) {
	if awaitExec, err = r.prepareCmd(cmd, ws); err != nil {
		return nil, err
	}
	registry.launch(func() { err = startProcess(cmd) })
	if err != nil {
		_ = awaitExec() // only to close the files
		return nil, err
	}
	return awaitExec, nil
}

// waitAndCleanUp waits for the command and its background jobs to exit, kills the daemons that it
// has left behind, and reads its remaining output.
func (r *runner) waitAndCleanUp(ctx context.Context, cmd *exec.Cmd, output outputPipes, runID string) {
	pgid := cmd.Process.Pid
	started := time.Now()
	awaitExit(pgid)
	err := cmd.Wait()
	r.awaitBackgroundJobs(ctx, pgid, runID, started, output)
	registry.killCgroup(runID)
	registry.processGroupExited(pgid)
	if ctx.Err() != nil {
		r.killRun(runID)
	}
	if drained := output.drain(); !drained || errors.Is(err, exec.ErrWaitDelay) {
		r.killRun(runID)
	}
	reapGroup(pgid, initialReapDelay)
}

// waitForExitOrStop blocks until the command has exited or has to be stopped.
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
