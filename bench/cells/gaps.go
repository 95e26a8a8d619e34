package cells

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// minWatchTime is the minimum time for which completions are observed after a kill.
	minWatchTime = 2 * time.Second
	// maxNormalGap decides when a system has recovered: its last completion must be more recent
	// than this.
	maxNormalGap = 100 * time.Millisecond
	// killInterval is the minimum time between two kills.
	killInterval = 6 * time.Second
	// recoveryTimeout is how long to wait for completions to resume after a kill.
	recoveryTimeout = 2 * time.Minute
)

// measureFailovers repeatedly kills the leader with SIGKILL, and records the longest gap between
// two completions after each kill.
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
