package cells

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// fillBacklog starts the producers before any consumer, and waits until Plan.Backlog tasks are
// queued. The producers keep running. Each later completion allows one more submit, so the queue
// keeps its length.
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
