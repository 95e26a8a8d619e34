package clustersim

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A leader with a slow disk hands over once, and only if that makes commits faster.
func TestSlowLeaderHandsOver(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const ms, watched = time.Millisecond, 40 * time.Second
	for name, tt := range map[string]struct {
		delays    []time.Duration // the leader's delay comes first
		lasts     time.Duration
		elections uint64
	}{
		"the leader":                 {[]time.Duration{800 * ms, 0, 0}, watched, 1},
		"the leader and one of five": {[]time.Duration{800 * ms, 300 * ms, 0, 0, 0}, watched, 1},
		"a hiccup":                   {[]time.Duration{800 * ms, 0, 0}, 6 * time.Second, 0},
		"no fast quorum":             {[]time.Duration{200 * ms, 150 * ms, 0}, watched, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withScriptedCluster(t, *firstSeed, len(tt.delays), nil, func(c scriptedCluster) {
				leader, followers := c.leaderAndFollowers()
				masters := append([]*master{leader}, followers...)
				term := c.highestTerm()
				start := time.Now()
				for i, m := range masters {
					m.updateDisk(func(d *disk) { d.delay = tt.delays[i] })
					time.AfterFunc(tt.lasts, func() { m.updateDisk(func(d *disk) { d.delay = 0 }) })
				}
				if c.waitUntil(watched/2, func() bool { return slices.ContainsFunc(followers, (*master).isLeader) }) {
					c.t.Logf("a new leader after %v", time.Since(start))
				}
				time.Sleep(watched - time.Since(start))
				synctest.Wait()
				leader, _ = c.leaderAndFollowers()
				if n, delay := c.highestTerm()-term, tt.delays[slices.Index(masters, leader)]; n != tt.elections || (n > 0 && delay > 0) {
					c.t.Errorf("%d elections, want %d; the leader's writes take %v", n, tt.elections, delay)
				}
			})
		})
	}
}
