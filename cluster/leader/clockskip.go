package leader

import (
	"context"
	"time"
)

// timeSkip is a request to watchClock.
type timeSkip struct {
	by    time.Duration
	ahead chan time.Duration // buffered: 1
}

// SkipTime moves the table's clock forward, and this master's wall clock with it. It returns how far they are ahead of the
// real time. It is for the tests of applications, and for a cluster of one master.
func (e *Engine) SkipTime(ctx context.Context, by time.Duration) (ahead time.Duration, err error) {
	l, err := e.confirm(ctx)
	if err != nil {
		return 0, err
	}
	skip := timeSkip{by: by, ahead: make(chan time.Duration, 1)}
	select {
	case l.timeSkips <- skip:
		return <-skip.ahead, nil
	case <-l.closed:
		return 0, e.notLeader()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// skipTime carries out a timeSkip, and returns the result of stepClock.
func (l *leadership) skipTime(skip timeSkip) (spare time.Duration) {
	c := l.e.clock
	spare = l.stepClock(skip.by)
	ahead := c.skipped.Add(c.Now() - c.src.wall())
	c.checkedOrigin.Store(c.src.origin())
	skip.ahead <- time.Duration(ahead)
	return spare
}
