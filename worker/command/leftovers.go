package command

import (
	"context"
	"time"
)

// awaitBackgroundJobs waits, after a command has exited, for the work that it has left running: the
// rest of its process group, its jobs in other process groups, and any process that holds its
// output pipes open. If the attempt is stopped, supervise signals the group, and
// awaitBackgroundJobs waits only for the group.
func (r *runner) awaitBackgroundJobs(ctx context.Context, pgid int, runID string, started time.Time, output outputPipes) {
	const maxPollInterval = 250 * time.Millisecond
	for delay := time.Millisecond; isGroupRunning(pgid); delay = min(2*delay, maxPollInterval) {
		<-time.After(delay)
	}
	for _, p := range output {
		select {
		case <-p.done:
		case <-ctx.Done():
			return
		case <-r.stopNow:
			return
		}
	}
	for hasJobOutsideGroup(pgid, runID, started) {
		select {
		case <-time.After(maxPollInterval):
		case <-ctx.Done():
			return
		case <-r.stopNow:
			return
		}
	}
}
