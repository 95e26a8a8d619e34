package model

import (
	"cmp"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 8 on, a task can have callbacks for every ending (docs/guides/batches.md).

// maxReadyCallbacks is how many callbacks of a queue and kind must be ready for further ones to wait.
const maxReadyCallbacks = 1000

func (t *Task) owesCallbacks() bool { return t.Terminal() && len(t.owedCallbacks) > 0 }

// nextOwingTask returns the finished task whose next callback is submitted first, or nil if none has room.
func (m *Machine) nextOwingTask() (first *Task) {
	if !m.hasEndCallbacks {
		return nil
	}
	ready := make(map[queueKind]int)
	for _, t := range m.live {
		if t.State == Ready && t.Follows != 0 && !t.isChild {
			ready[queueKind{t.Queue, t.Kind}]++
		}
	}
	comesFirst := func(a, b *Task) bool {
		x, y := a.owedCallbacks[0], b.owedCallbacks[0]
		return cmp.Or(strings.Compare(x.GetQueue(), y.GetQueue()), strings.Compare(x.GetKind(), y.GetKind()), byID(a, b)) < 0
	}
	for _, t := range m.all {
		if !t.owesCallbacks() || ready[queueKind{t.owedCallbacks[0].GetQueue(), t.owedCallbacks[0].GetKind()}] >= maxReadyCallbacks {
			continue
		}
		if first == nil || comesFirst(t, first) {
			first = t
		}
	}
	return first
}

// submitOwedCallbacks submits the callbacks of finished tasks, as far as they have room.
func (m *Machine) submitOwedCallbacks() {
	for t := m.nextOwingTask(); t != nil && m.mayContinue(m.lastTask+1); t = m.nextOwingTask() {
		m.submitCallbacks(t, 1)
		m.trimQueue(m.queues[t.Queue], maxTrimsPerFinish)
		m.trimCluster(maxTrimsPerFinish, false)
	}
}

// submitCallbacks submits the first n callbacks that t owes.
func (m *Machine) submitCallbacks(t *Task, n int) {
	if n == 0 {
		return
	}
	m.submitFollowUps(t.owedCallbacks[:n], t.ID, 0, t.Maker)
	m.limitFollowUpGrowth(t, t.owedCallbacks[:n])
	t.owedCallbacks = t.owedCallbacks[n:]
	m.touch(t)
}

// OwedCallbacks returns how many callbacks for every ending the latest ending of a task has not submitted.
func (t *Task) OwedCallbacks() int { return len(t.owedCallbacks) }

// cancelOverwrittenVersion gives the submit that a debounce overwrites in t an ending of its own, if it
// has callbacks for every ending.
func (m *Machine) cancelOverwrittenVersion(t *Task) {
	if len(t.followUp) == 0 {
		return
	}
	spec := t.copySpec()
	spec.Delay = 1
	version := m.addTask(spec)
	version.Maker = t.Maker
	version.needs = t.needs
	version.RequestID = t.RequestID
	version.ReplacedBy = t.ID
	m.finish(version, Cancelled, "replaced")
}

// noteAlias stores the request id of a spec that a unique key has deduplicated to the task with this id.
func (m *Machine) noteAlias(s *fsmpb.TaskSpec, id, creator uint64) {
	if s.GetRequestId() == "" || m.level < 8 {
		return
	}
	r := m.newRequestRecord(&Task{ID: id, Queue: s.GetQueue()}, s)
	r.creator = creator
	r.detached = m.tasks[id] == nil || m.tasks[id].RequestID != s.GetRequestId()
	m.requests[m.requestKey(s)] = r
}
