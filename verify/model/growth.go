package model

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// While the leader is low on disk or memory, a queue starts no tasks if their follow-up tasks keep
// making the backlog grow (docs/guides/rate-limits.md).

const bytesPerTask = 512

func (m *Machine) backlogBytes(queue string) (n int) {
	for _, t := range m.live {
		if t.Queue == queue && !t.Terminal() {
			n += bytesPerTask + m.weight(t)
		}
	}
	return n
}

func (m *Machine) exceedsBacklogLimit(queue string) bool {
	return m.backlogBytes(queue) > m.backlogLimits[queue]
}

// limitFollowUpGrowth runs after a task's follow-up tasks are submitted. While the leader is low on
// disk or memory, it sets a backlog limit for each queue that they make grow. Once such a limit is
// exceeded, it stops the queue of t from starting tasks.
func (m *Machine) limitFollowUpGrowth(t *Task, followUps []*fsmpb.TaskSpec) {
	gain := -bytesPerTask - len(t.Payload)
	for i := 0; i < len(followUps); i++ {
		gain += bytesPerTask + len(followUps[i].GetPayload())
		followUps = slices.Concat(followUps, followUps[i].GetOnSuccess(), followUps[i].GetOnDead(), followUps[i].GetFollowUp())
	}
	_, sourceGrows := m.backlogLimits[t.Queue]
	for _, s := range followUps {
		propagates := sourceGrows && s.GetQueue() != t.Queue
		switch _, hasLimit := m.backlogLimits[s.GetQueue()]; {
		case !m.inShortage || (gain <= 0 && !propagates):
		case !hasLimit:
			m.backlogLimits[s.GetQueue()] = m.backlogBytes(s.GetQueue()) + m.headroom
		case m.exceedsBacklogLimit(s.GetQueue()):
			m.stoppedForOverfilling[t.Queue] = append(m.stoppedForOverfilling[t.Queue], s.GetQueue())
		}
	}
}

// releaseHeldQueues runs at the end of a tick, and lets the queues that limitFollowUpGrowth has
// stopped start tasks again. It releases all of them once the leader is no longer low on disk or
// memory. Until then, it releases a queue when the queues that it has overfilled are within their
// backlog limits again.
func (m *Machine) releaseHeldQueues() {
	if !m.inShortage {
		clear(m.backlogLimits)
		clear(m.stoppedForOverfilling)
	}
	maps.DeleteFunc(m.stoppedForOverfilling, func(_ string, destinations []string) bool {
		return !slices.ContainsFunc(destinations, m.exceedsBacklogLimit)
	})
}
