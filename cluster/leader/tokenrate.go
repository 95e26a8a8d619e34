package leader

import (
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// ahead is for how long a token's holders may be ahead of its rate: they may submit the tasks of a
// second at once.
const ahead = time.Second

// rates counts the tasks that tokens with a rate submit.
// For each there is one time, at which all tasks so far are earned (GCRA).
type rates struct {
	mu     sync.Mutex
	earned map[uint64]earned // by the token's number
}

type earned struct {
	at   time.Time
	rate uint32
}

// take counts n tasks that holders of a token submit. If there were too many before, it counts
// nothing, and returns how long to wait. A call that has begun is always counted. So is one with more
// tasks than may come at once: the next one then waits until they are earned.
func (r *rates) take(t *fsm.Token, n int, begun bool, now time.Time) time.Duration {
	if t == nil || t.Rate == 0 {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	every := time.Second / time.Duration(t.Rate)
	last, known := r.earned[t.Number]
	if last.at.Before(now) {
		last.at = now
	}
	if known && last.rate != t.Rate && last.at.Sub(now) > ahead { // the new rate forgives what is owed
		last = earned{now.Add(ahead), t.Rate}
		r.earned[t.Number] = last
	}
	if wait := last.at.Sub(now) - (ahead - every); wait > 0 && !begun {
		return wait
	}
	if !known && len(r.earned) >= fsm.MaxTokens {
		for number, x := range r.earned { // of tokens that are gone, or silent
			if !x.at.After(now) {
				delete(r.earned, number)
			}
		}
	}
	if r.earned == nil {
		r.earned = make(map[uint64]earned)
	}
	r.earned[t.Number] = earned{last.at.Add(time.Duration(n) * every), t.Rate}
	return 0
}
