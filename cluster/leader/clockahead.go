package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// ConvertStartTimes applies ToClusterTime to the start times of tasks and their callbacks.
func (e *Engine) ConvertStartTimes(specs []*fsmpb.TaskSpec) {
	for _, spec := range specs {
		if spec.GetRunAt() != 0 {
			spec.RunAt = e.ToClusterTime(spec.RunAt)
		}
		e.ConvertStartTimes(spec.GetOnSuccess())
		e.ConvertStartTimes(spec.GetOnDead())
	}
}

// ToClusterTime converts a future time of the masters' clocks to what the table's clock will show then. The two differ
// while the table's clock, which cannot go back, is losing a large lead. Both are Unix nanoseconds.
func (e *Engine) ToClusterTime(at int64) int64 {
	lead, _ := e.TimeOffset()
	wait := time.Duration(at-e.clock.Now()) + lead
	if lead <= clockTolerance || wait <= 0 {
		return at
	}
	return at + int64(remainingLead(lead, wait))
}

// remainingLead returns what adjust leaves of a lead after some time.
func remainingLead(lead, elapsed time.Duration) time.Duration {
	lost := min(max(lead-farAheadThreshold, 0), elapsed/farAheadSlewDivisor)
	return max(lead-lost-(elapsed-lost*farAheadSlewDivisor)/aheadSlewDivisor, 0)
}
