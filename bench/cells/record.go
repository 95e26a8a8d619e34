package cells

import (
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/lab/measure"
)

// maxKeys is how many tasks a run can distinguish: keys are dense.
const maxKeys = 1 << 26

// runStats is what is known of a run's tasks. It is safe for concurrent use.
type runStats struct {
	epoch     time.Time
	measuring atomic.Bool

	lastNumber   atomic.Uint64 // of the last payload
	acked        atomic.Uint64
	completed    atomic.Uint64 // distinct tasks
	repeated     atomic.Uint64 // completions of tasks that were completed before
	submitErrors atomic.Uint64 // submit calls
	lastError    atomic.Pointer[error]

	submitLatency, startLatency measure.Histogram // while measuring

	lastCompletion atomic.Int64 // completion, since epoch
	longestGap     atomic.Int64 // gap between two

	completedBits []atomic.Uint64 // a bit per key
}

func newRunStats() *runStats {
	return &runStats{epoch: time.Now(), completedBits: make([]atomic.Uint64, maxKeys/64)}
}

func (r *runStats) now() time.Duration { return time.Since(r.epoch) }

func (r *runStats) recordSubmitError(err error) {
	r.submitErrors.Add(1)
	r.lastError.Store(&err)
}

// recordCompletion notes a confirmed completion and reports whether it is the task's first.
func (r *runStats) recordCompletion(key uint64) bool {
	now := int64(r.now())
	gap := now - r.lastCompletion.Swap(now)
	for {
		longest := r.longestGap.Load()
		if gap <= longest || r.longestGap.CompareAndSwap(longest, gap) {
			break
		}
	}
	key %= maxKeys
	bit := uint64(1) << (key % 64)
	if r.completedBits[key/64].Or(bit)&bit != 0 {
		r.repeated.Add(1)
		return false
	}
	r.completed.Add(1)
	return true
}

// sinceLastCompletion returns how long the last completion is ago.
func (r *runStats) sinceLastCompletion() time.Duration {
	return r.now() - time.Duration(r.lastCompletion.Load())
}

// unfinished returns how many acknowledged tasks are not completed. A submit
// whose answer was lost may hide some.
func (r *runStats) unfinished() uint64 {
	completed := r.completed.Load() // first: it may only be behind
	acked := r.acked.Load()
	return acked - min(acked, completed)
}
