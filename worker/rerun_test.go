package worker

import (
	"testing"
	"time"
)

func init() {
	minRerunWaitTime = 50 * time.Millisecond
	overdueWarningDelay = 300 * time.Millisecond
	secondRunDelay = 500 * time.Millisecond
}

// ShortenRerunLifetime makes a rerun outlive its plan at the end of its first wait. The test must not be parallel.
func ShortenRerunLifetime(t *testing.T) {
	before := rerunLifetime
	t.Cleanup(func() { rerunLifetime = before })
	rerunLifetime = 0
}
