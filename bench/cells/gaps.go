package cells

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// minWatchTime is how long after a kill the gap is waited for.
	minWatchTime = 2 * time.Second
	// maxNormalGap is the silence below which completions flow.
	maxNormalGap = 100 * time.Millisecond
	// killInterval is how far kills are apart.
	killInterval = 6 * time.Second
	// recoveryTimeout is the longest gap that is waited for.
	recoveryTimeout = 2 * time.Minute
)

// measureFailovers ends the leader with kill -9 again and again, and notes how long
// completions were away each time.
func (p *Plan) measureFailovers(ctx context.Context, l *load, r *Result) error {
	killer, ok := l.system.(peer.LeaderKiller)
	if !ok {
		return errors.New("a system without a leader has no gap to measure")
	}
	for i := range p.Kills {
		startTime := time.Now()
		gap, err := killLeaderAndMeasureGap(ctx, l.stats, killer)
		if err != nil {
			return err
		}
		r.Gaps = append(r.Gaps, millis(gap))
		p.Talk("    kill %d of %d: gap %v", i+1, p.Kills, gap.Round(time.Millisecond/10))
		if i+1 < p.Kills {
			if err := sleep.For(ctx, killInterval-time.Since(startTime)); err != nil {
				return err
			}
		}
	}
	return nil
}

func killLeaderAndMeasureGap(ctx context.Context, r *runStats, killer peer.LeaderKiller) (time.Duration, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, recoveryTimeout, errors.New("completions do not flow again after a kill"))
	defer cancel()
	r.longestGap.Store(0)
	restart, err := killer.KillLeader(ctx)
	if err != nil {
		return 0, err
	}
	killedAt := time.Now()
	for time.Since(killedAt) < minWatchTime || r.sinceLastCompletion() >= maxNormalGap {
		if err := sleep.For(ctx, maxNormalGap/4); err != nil {
			return 0, err
		}
	}
	gap := time.Duration(r.longestGap.Load())
	return gap, restart(ctx)
}
