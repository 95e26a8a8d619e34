package failover

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSilencePeriod(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name           string
		timeout, fsync time.Duration
		pauses         []time.Duration
		mistaken       bool
		later, want    time.Duration
	}{
		{name: "default", timeout: 500 * ms, want: 300 * ms},
		{name: "lan", timeout: 250 * ms, mistaken: true, want: 300 * ms},
		{name: "wan", timeout: 2000 * ms, want: 1200 * ms},
		{name: "slow disk", timeout: 500 * ms, fsync: 50 * ms, want: 400 * ms},
		{name: "very slow disk", timeout: 500 * ms, fsync: 200 * ms, want: 500 * ms},
		{name: "one pause", timeout: 2000 * ms, pauses: []time.Duration{900 * ms}, want: 1200 * ms},
		{name: "usual pauses", timeout: 2000 * ms, pauses: []time.Duration{500 * ms, 900 * ms, 600 * ms}, want: 1800 * ms},
		{name: "old pauses", timeout: 2000 * ms, pauses: []time.Duration{900 * ms, 900 * ms}, later: pauseWindow, want: 1200 * ms},
		{name: "a mistake", timeout: 500 * ms, mistaken: true, later: falseSuspicionWindow - ms, want: 500 * ms},
		{name: "an old mistake", timeout: 500 * ms, mistaken: true, later: falseSuspicionWindow, want: 300 * ms},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := silencePeriod{timeout: tt.timeout}
				for _, d := range tt.pauses {
					p.recordPause(d)
				}
				if tt.mistaken {
					p.recordFalseSuspicion()
				}
				time.Sleep(tt.later)
				if got := p.currentTimeout(tt.fsync); got != tt.want {
					t.Errorf("got %v, want %v", got, tt.want)
				}
			})
		})
	}
}
