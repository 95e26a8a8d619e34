package leader

import (
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// burstWindow is for how long a token's holders may be ahead of its rate: they may submit the tasks of a
// second at once.
const burstWindow = time.Second

// tokenRateLimiter counts the tasks that tokens with a rate submit.
// For each there is one time, at which all tasks so far are earned (GCRA).
type tokenRateLimiter struct {
	mu     sync.Mutex
	states map[uint64]gcraState // by the token's number
}

type gcraState struct {
	nextArrival time.Time
	rate        uint32
}

// reserve counts n tasks that holders of a token submit. If there were too many before, it counts
// nothing, and returns how long to wait. A call that has begun is always counted. So is one with more
// tasks than may come at once: the next one then waits until they are earned.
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
	if known && last.rate != t.Rate && last.nextArrival.Sub(now) > burstWindow { // the new rate forgives what is owed
		last = gcraState{now.Add(burstWindow), t.Rate}
		l.states[t.Number] = last
	}
	if wait := last.nextArrival.Sub(now) - (burstWindow - interval); wait > 0 && !force {
		return wait
	}
	if !known && len(l.states) >= fsm.MaxTokens {
		for number, x := range l.states { // of tokens that are gone, or silent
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
