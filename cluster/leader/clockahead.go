package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// ConvertStartTimes applies ToClusterTime to the start times of tasks and their callbacks, in
// place.
func (e *Engine) ConvertStartTimes(specs []*fsmpb.TaskSpec) {
	for _, spec := range specs {
		if spec.GetRunAt() != 0 {
			spec.RunAt = e.ToClusterTime(spec.RunAt)
		}
		if spec.HasCallbacks() {
			e.ConvertStartTimes(spec.Callbacks())
		}
	}
}

// ToClusterTime converts a future wall-clock time to the cluster time at that moment, both in Unix
// nanoseconds. The two differ while cluster time is far ahead of the masters' clocks, because it
// cannot go backwards and loses its lead only gradually.
func (e *Engine) ToClusterTime(at int64) int64 {
	lead, _ := e.TimeOffset()
	wait := time.Duration(at-e.clock.Now()) + lead
	if lead <= clockTolerance || wait <= 0 {
		return at
	}
	return at + int64(predictClockLead(lead, wait))
}

// predictClockLead predicts how far cluster time will be ahead of the masters' clocks after the
// elapsed time, if it is ahead by lead now. The lead shrinks because clusterClock.adjust slows the
// clock down.
func predictClockLead(lead, elapsed time.Duration) time.Duration {
	lost := min(max(lead-farAheadThreshold, 0), elapsed/slewDivisorWhenFarAhead)
	return max(lead-lost-(elapsed-lost*slewDivisorWhenFarAhead)/slewDivisorWhenAhead, 0)
}
