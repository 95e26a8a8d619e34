package loadgen

import (
	"sync/atomic"
	"time"
)

// Gaps measures the gaps between consecutive confirmed completions. It is safe for concurrent use.
type Gaps struct {
	epoch          time.Time
	lastCompletion atomic.Int64 // nanoseconds since epoch
	longest        atomic.Int64
}

func (g *Gaps) recordCompletion() {
	now := int64(time.Since(g.epoch))
	gap := now - g.lastCompletion.Swap(now)
	for {
		longest := g.longest.Load()
		if gap <= longest || g.longest.CompareAndSwap(longest, gap) {
			return
		}
	}
}

// Reset discards the gaps measured so far. A gap that is still open counts in full when it closes.
func (g *Gaps) Reset() { g.longest.Store(0) }

// Longest returns the longest gap that has closed since the last Reset.
func (g *Gaps) Longest() time.Duration { return time.Duration(g.longest.Load()) }

// SinceLastCompletion returns the time since the last completion.
func (g *Gaps) SinceLastCompletion() time.Duration {
	return time.Since(g.epoch) - time.Duration(g.lastCompletion.Load())
}
