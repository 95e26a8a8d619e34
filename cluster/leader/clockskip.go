package leader

import (
	"context"
	"time"
)

// skipRequest asks watchClock to skip time.
type skipRequest struct {
	by     time.Duration
	result chan time.Duration // receives the total time skipped; has a buffer of one
}

// SkipTime moves cluster time forward, together with the engine's view of the wall clock. It
// returns how far both are ahead of real time. It is meant for application tests on a cluster of
// one master.
func (e *Engine) SkipTime(ctx context.Context, by time.Duration) (ahead time.Duration, err error) {
	l, err := e.confirmLeadership(ctx)
	if err != nil {
		return 0, err
	}
	skip := skipRequest{by: by, result: make(chan time.Duration, 1)}
	select {
	case l.skipRequests <- skip:
		return <-skip.result, nil
	case <-l.closed:
		return 0, e.notLeaderError()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// skipTime moves cluster time forward as a skipRequest asks. It returns how long to postpone the
// timeouts that fell within the skipped time.
func (l *leadership) skipTime(skip skipRequest) (grace time.Duration) {
	c := l.e.clock
	grace = l.stepClock(skip.by)
	ahead := c.skipped.Add(c.Now() - c.src.wall())
	c.checkedWallAtMonoZero.Store(c.src.wallAtMonoZero())
	skip.result <- time.Duration(ahead)
	return grace
}
