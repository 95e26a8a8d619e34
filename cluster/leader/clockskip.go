package leader

import (
	"context"
	"time"
)

// skipRequest is a request to watchClock.
type skipRequest struct {
	by     time.Duration
	result chan time.Duration // buffered: 1
}

// SkipTime moves the table's clock forward, and this master's wall clock with it. It returns how far they are ahead of the
// real time. It is for the tests of applications, and for a cluster of one master.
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

// skipTime carries out a skipRequest, and returns the result of stepClock.
func (l *leadership) skipTime(skip skipRequest) (grace time.Duration) {
	c := l.e.clock
	grace = l.stepClock(skip.by)
	ahead := c.skipped.Add(c.Now() - c.src.wall())
	c.checkedOrigin.Store(c.src.origin())
	skip.result <- time.Duration(ahead)
	return grace
}
