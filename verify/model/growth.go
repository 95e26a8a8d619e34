package model

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// While the leader is low on disk or memory, a queue whose follow-ups make the backlog grow is held
// (docs/guides/rate-limits.md).

const bytesPerTask = 512

func (m *Machine) backlogOf(queue string) (n int) {
	for _, t := range m.live {
		if t.Queue == queue && !t.Terminal() {
			n += bytesPerTask + m.weight(t)
		}
	}
	return n
}

func (m *Machine) overgrown(queue string) bool { return m.backlogOf(queue) > m.mayGrowTo[queue] }

// noteGrowth follows the submit of a task's follow-ups.
func (m *Machine) noteGrowth(t *Task, next []*fsmpb.TaskSpec) {
	gain := -bytesPerTask - len(t.Payload)
	for i := 0; i < len(next); i++ {
		gain += bytesPerTask + len(next[i].GetPayload())
		next = slices.Concat(next, next[i].GetOnSuccess(), next[i].GetOnDead())
	}
	_, fed := m.mayGrowTo[t.Queue]
	for _, s := range next {
		passesOn := fed && s.GetQueue() != t.Queue
		switch _, grown := m.mayGrowTo[s.GetQueue()]; {
		case !m.short || gain <= 0 && !passesOn:
		case !grown:
			m.mayGrowTo[s.GetQueue()] = m.backlogOf(s.GetQueue()) + m.headroom
		case m.overgrown(s.GetQueue()):
			m.overfed[t.Queue] = append(m.overfed[t.Queue], s.GetQueue())
		}
	}
}

// reopenQueues is what a tick does last.
func (m *Machine) reopenQueues() {
	if !m.short {
		clear(m.mayGrowTo)
		clear(m.overfed)
	}
	maps.DeleteFunc(m.overfed, func(_ string, fed []string) bool { return !slices.ContainsFunc(fed, m.overgrown) })
}
