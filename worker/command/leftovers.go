package command

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// awaitLeftovers waits, after a command has exited, for the rest of its process group and then for
// any other process that holds its output pipes open. If the attempt is stopped, supervise signals
// the group, and awaitLeftovers waits only for the group.
func (r *runner) awaitLeftovers(ctx context.Context, pgid int, output outputPipes) {
	for delay := time.Millisecond; isGroupRunning(pgid); delay = min(2*delay, 250*time.Millisecond) {
		<-time.After(delay)
	}
	for _, p := range output {
		select {
		case <-p.done:
		case <-ctx.Done():
		case <-r.stopNow:
		}
	}
}

// warnAboutKilledLeftovers warns, in the task's output and in the log, that processes were killed
// because their command exited.
func (r *runner) warnAboutKilledLeftovers(ctx context.Context, t *worker.Task) {
	fmt.Fprintln(worker.Output(ctx, worker.Stderr), "taskraft: warning: killed the processes that were still running when the command exited: end a script with `wait`")
	r.log.Warn("killed the processes that a command left running", "worker", t.Worker, "task", t.ID, "attempt", t.Attempt)
}
