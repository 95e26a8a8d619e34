package leader

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// A token may submit one second's tasks in a burst, and is then limited to its rate.
func TestTokenRateAllowsOneSecondBurst(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	var r tokenRateLimiter
	submits := func(token *fsm.Token, n int, begun bool, want time.Duration) {
		t.Helper()
		if got := r.reserve(token, n, begun, now); got != want {
			t.Fatalf("%d tasks at %d/s: wait %s, want %s", n, token.Rate, got, want)
		}
	}
	ci := &fsm.Token{Number: 1, Rate: 10}
	for range 10 {
		submits(ci, 1, false, 0)
	}
	submits(ci, 1, false, 100*time.Millisecond)
	submits(ci, 5, false, 100*time.Millisecond)
	submits(&fsm.Token{Number: 2, Rate: 1}, 1, false, 0) // each token has its own limit
	now = now.Add(100 * time.Millisecond)
	submits(ci, 1, false, 0)
	submits(ci, 1, false, 100*time.Millisecond)
	now = now.Add(time.Hour) // the burst is one second's tasks, however long the token was idle
	for range 10 {
		submits(ci, 1, false, 0)
	}
	submits(ci, 1, false, 100*time.Millisecond)

	now = now.Add(time.Hour)
	submits(ci, 1000, false, 0) // a large call is admitted, and delays later calls
	submits(ci, 1, false, 99*time.Second+100*time.Millisecond)
	submits(ci, 10, true, 0) // the continuation of a batch is admitted despite the debt
	submits(ci, 1, false, 100*time.Second+100*time.Millisecond)
	faster := &fsm.Token{Number: 1, Rate: 1000}
	submits(faster, 1, false, time.Millisecond) // a change of rate cancels the debt
	now = now.Add(time.Millisecond)
	submits(faster, 1, false, 0)
}

func TestIdleTokenRatesAreEvicted(t *testing.T) {
	var r tokenRateLimiter
	now := time.Unix(1_000_000, 0)
	for n := range uint64(3 * fsm.MaxTokens) {
		r.reserve(&fsm.Token{Number: n + 1, Rate: 1}, 1, false, now)
		now = now.Add(time.Second)
	}
	if len(r.states) > fsm.MaxTokens {
		t.Errorf("%d tokens are remembered, want at most %d", len(r.states), fsm.MaxTokens)
	}
}
