package command

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// awaitLeftovers waits for what a program that has exited has left in its process group, and for any other process that
// can still write its output. When the attempt is to end, supervise signals the group, and only that is awaited.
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

// warnAboutKilledLeftovers tells the task's owner and the operator that a program's exit has cut other processes short.
func (r *runner) warnAboutKilledLeftovers(ctx context.Context, t *worker.Task) {
	fmt.Fprintln(worker.Output(ctx, worker.Stderr), "taskraft: warning: killed the processes that were still running when the command exited: end a script with `wait`")
	r.log.Warn("killed the processes that a command left running", "worker", t.Worker, "task", t.ID, "attempt", t.Attempt)
}
