package cells

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// fillBacklog queues tasks while no consumer takes any. The producers go on: from then on
// each completion makes room for one task, so that the queue stays as long.
func (p *Plan) fillBacklog(ctx context.Context, l *load, r *Result) error {
	startTime := time.Now()
	if err := l.startProducers(ctx); err != nil {
		return err
	}
	for l.stats.acked.Load() < uint64(p.Backlog) {
		if err := sleep.For(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	r.FillRate = round(float64(l.stats.acked.Load())/time.Since(startTime).Seconds(), 1)
	rss, err := peer.LargestRSS(l.system.PIDs())
	r.RSS = round(float64(rss)/(1<<20), 1)
	return err
}
