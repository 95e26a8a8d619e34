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
		delays    []time.Duration // the leader's first
		lasts     time.Duration
		elections uint64
	}{
		"the leader":                 {[]time.Duration{800 * ms, 0, 0}, watched, 1},
		"the leader and one of five": {[]time.Duration{800 * ms, 300 * ms, 0, 0, 0}, watched, 1},
		"a hiccup":                   {[]time.Duration{800 * ms, 0, 0}, 6 * time.Second, 0},
		"no fast quorum":             {[]time.Duration{200 * ms, 150 * ms, 0}, watched, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withCalmCluster(t, *first, len(tt.delays), nil, func(c calmCluster) {
				leader, followers := c.roles()
				masters, term, began := append([]*master{leader}, followers...), c.term(), time.Now()
				for i, m := range masters {
					m.change(func(d *disk) { d.delay = tt.delays[i] })
					time.AfterFunc(tt.lasts, func() { m.change(func(d *disk) { d.delay = 0 }) })
				}
				if c.within(watched/2, func() bool { return slices.ContainsFunc(followers, (*master).leads) }) {
					c.t.Logf("a new leader after %v", time.Since(began))
				}
				time.Sleep(watched - time.Since(began))
				synctest.Wait()
				leader, _ = c.roles()
				if n, delay := c.term()-term, tt.delays[slices.Index(masters, leader)]; n != tt.elections || n > 0 && delay > 0 {
					c.t.Errorf("%d elections, want %d; the leader's writes take %v", n, tt.elections, delay)
				}
			})
		})
	}
}
