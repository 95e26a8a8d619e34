package logstore

import (
	"slices"
	"sync"
	"time"
)

// latencyWindow is the number of recent writes that the percentiles cover.
const latencyWindow = 1024

// latencyTracker records the durations of recent durable writes.
type latencyTracker struct {
	mu    sync.Mutex
	ring  [latencyWindow]time.Duration
	total uint64

	// Every ping requests the percentiles, so they are cached until the next write.
	p50, p99      time.Duration
	cachedAtTotal uint64 // the value of total when p50 and p99 were computed
}

func (l *latencyTracker) add(d time.Duration) {
	l.mu.Lock()
	l.ring[l.total%latencyWindow] = d
	l.total++
	l.mu.Unlock()
}

func (l *latencyTracker) percentiles() (p50, p99 time.Duration, total uint64) {
	l.mu.Lock()
	total = l.total
	if total == l.cachedAtTotal {
		defer l.mu.Unlock()
		return l.p50, l.p99, total
	}
	durations := slices.Clone(l.ring[:min(total, latencyWindow)])
	l.mu.Unlock()
	slices.Sort(durations)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.p50 = durations[len(durations)/2]
	l.p99 = durations[len(durations)*99/100]
	l.cachedAtTotal = total
	return l.p50, l.p99, total
}

// recentWindow is the number of writes that measure the disk's current speed. A slow disk would
// take minutes to move the median of latencyWindow writes.
const recentWindow = 9

func (l *latencyTracker) recentMedian() (median time.Duration, total uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total == 0 {
		return 0, 0
	}
	durations := make([]time.Duration, min(l.total, recentWindow))
	for i := range durations {
		durations[i] = l.ring[(l.total-1-uint64(i))%latencyWindow]
	}
	slices.Sort(durations)
	return durations[len(durations)/2], l.total
}

// RecentFsync returns the median duration of the last few durable writes, or 0 before the first,
// and the total number of writes since Open.
func (s *Store) RecentFsync() (median time.Duration, writes uint64) { return s.latency.recentMedian() }
