package cells

import (
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/lab/measure"
)

// maxKeys is the number of tasks that a run can distinguish. Keys are dense, so a bitmap can track
// them.
const maxKeys = 1 << 26

// runStats counts and times the submits and completions of a run. It is safe for concurrent use.
type runStats struct {
	epoch     time.Time
	measuring atomic.Bool

	lastNumber   atomic.Uint64 // sequence number of the latest payload
	acked        atomic.Uint64
	completed    atomic.Uint64 // distinct tasks
	repeated     atomic.Uint64 // completions of tasks that were completed before
	submitErrors atomic.Uint64 // failed submit calls
	lastError    atomic.Pointer[error]

	submitLatency, startLatency measure.Histogram // recorded only while measuring is set

	lastCompletion atomic.Int64 // time of the latest completion, in nanoseconds since epoch
	longestGap     atomic.Int64 // longest time between two completions, in nanoseconds

	completedBits []atomic.Uint64 // one bit per key
}

func newRunStats() *runStats {
	return &runStats{epoch: time.Now(), completedBits: make([]atomic.Uint64, maxKeys/64)}
}

func (r *runStats) now() time.Duration { return time.Since(r.epoch) }

func (r *runStats) recordSubmitError(err error) {
	r.submitErrors.Add(1)
	r.lastError.Store(&err)
}

// recordCompletion records a confirmed completion and reports whether it is the task's first.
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

// sinceLastCompletion returns the time since the latest completion.
func (r *runStats) sinceLastCompletion() time.Duration {
	return r.now() - time.Duration(r.lastCompletion.Load())
}

// unfinished returns how many acknowledged tasks are not completed. The result can be too low if a
// submit's response was lost, because that task completes without an acknowledgement.
func (r *runStats) unfinished() uint64 {
	completed := r.completed.Load() // loaded first, so that a race can only overstate the result
	acked := r.acked.Load()
	return acked - min(acked, completed)
}
