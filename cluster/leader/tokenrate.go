package leader

import (
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// burstWindow sets the burst size: a token may submit one second's tasks at a time.
const burstWindow = time.Second

// tokenRateLimiter enforces the rate limits of tokens with the generic cell rate algorithm (GCRA),
// which stores one timestamp for each token.
type tokenRateLimiter struct {
	mu     sync.Mutex
	states map[uint64]gcraState // keyed by token number
}

type gcraState struct {
	nextArrival time.Time
	rate        uint32
}

// reserve charges n tasks to a token's rate limit, and returns 0. If the token is already over its
// limit, reserve charges nothing, and returns how long to wait. With force, which is for calls that
// were already admitted, it always charges. n may exceed the burst size, in which case the token's
// next call waits longer.
func (l *tokenRateLimiter) reserve(t *fsm.Token, n int, force bool, now time.Time) time.Duration {
	if t == nil || t.Rate == 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	interval := time.Second / time.Duration(t.Rate)
	last, known := l.states[t.Number]
	if last.nextArrival.Before(now) {
		last.nextArrival = now
	}
	// The token's rate has changed. Forgive the tasks that were charged beyond one burst at the old
	// rate.
	if known && last.rate != t.Rate && last.nextArrival.Sub(now) > burstWindow {
		last = gcraState{now.Add(burstWindow), t.Rate}
		l.states[t.Number] = last
	}
	if wait := last.nextArrival.Sub(now) - (burstWindow - interval); wait > 0 && !force {
		return wait
	}
	if !known && len(l.states) >= fsm.MaxTokens {
		for number, x := range l.states { // evict revoked and idle tokens
			if !x.nextArrival.After(now) {
				delete(l.states, number)
			}
		}
	}
	if l.states == nil {
		l.states = make(map[uint64]gcraState)
	}
	l.states[t.Number] = gcraState{last.nextArrival.Add(time.Duration(n) * interval), t.Rate}
	return 0
}
