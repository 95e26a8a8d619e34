package worker

import (
	"testing"
	"time"
)

func init() {
	stallTimeout = 2 * time.Second
	taskWaitWarningDelay = 100 * time.Millisecond
	minRerunWaitTime = 50 * time.Millisecond
	overdueWarningDelay = 300 * time.Millisecond
	delayBeforeSecondRun = 500 * time.Millisecond
}

// ShortenRerunLifetime makes the plan of a rerun expire when its first wait finishes. It changes a
// global variable, so the test must not be parallel.
func ShortenRerunLifetime(t *testing.T) {
	before := rerunPlanLifetime
	t.Cleanup(func() { rerunPlanLifetime = before })
	rerunPlanLifetime = 0
}
