package client

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestResuming: the next call waits for the last caller that wakes up, and not long for one that does not.
func TestResuming(t *testing.T) {
	for _, tt := range []struct {
		callers []time.Duration
		want    time.Duration
	}{
		{nil, 0},
		{[]time.Duration{0, 30, 20}, 30},
		{[]time.Duration{10, time.Hour}, maxResuming},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, began := newResuming(), time.Now()
			for _, after := range tt.callers {
				r.add()
				time.AfterFunc(after, r.done)
			}
			if r.wait(); time.Since(began) != tt.want {
				t.Errorf("callers that run after %v are awaited for %v, want %v", tt.callers, time.Since(began), tt.want)
			}
		})
	}
}
