package client

import (
	"testing"
	"testing/synctest"
	"time"
)

// The barrier waits for the last caller to resume, but for at most maxWakeupWait.
func TestResumeBarrierWaitsForLastCaller(t *testing.T) {
	for _, tt := range []struct {
		callers []time.Duration
		want    time.Duration
	}{
		{nil, 0},
		{[]time.Duration{0, 30, 20}, 30},
		{[]time.Duration{10, time.Hour}, maxWakeupWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, start := newWakeupBarrier(), time.Now()
			for _, after := range tt.callers {
				r.add()
				time.AfterFunc(after, r.done)
			}
			r.wait()
			if time.Since(start) != tt.want {
				t.Errorf("callers that run after %v are awaited for %v, want %v", tt.callers, time.Since(start), tt.want)
			}
		})
	}
}
