package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// Follow-ups are part of a completion, so they can be neither rejected nor omitted. Holding them
// once they are stored would be too late, because the entire backlog would still multiply once.
// During a shortage of disk or memory, the queue that produces them is held instead (S35). It
// starts no task while a queue that it has grown is above that queue's ceiling.
//
// A pipeline therefore drains from its last stage, and a chain that multiplies within its own
// queues stops.

// recordOverheadBytes is the estimated size of a task without its payload.
const recordOverheadBytes = 512

// growthLimits tracks the queues that follow-ups have grown during a shortage. Its maps are empty
// unless there is a shortage.
type growthLimits struct {
	headroom      int64
	ceilings      ordered.Map[string, int64]    // queue → its size when follow-ups first grew it, plus the headroom
	stoppedQueues ordered.Map[string, []string] // held queue → the grown queues that it waits for
}

func (m *Machine) backlogBytes(name string) int64 {
	q := m.queueStates[name]
	if q == nil {
		return 0
	}
	return q.unfinishedCount()*recordOverheadBytes + q.liveBytes
}

func (m *Machine) isAboveCeiling(queue string) bool {
	ceiling, _ := m.admission.growth.ceilings.Get(queue)
	return m.backlogBytes(queue) > ceiling
}

// forEachSpecWithCallbacks calls do for each spec, and recursively for its OnSuccess and OnDead
// callbacks.
func forEachSpecWithCallbacks(specs []*fsmpb.TaskSpec, do func(*fsmpb.TaskSpec)) {
	for _, s := range specs {
		do(s)
		forEachSpecWithCallbacks(s.GetOnSuccess(), do)
		forEachSpecWithCallbacks(s.GetOnDead(), do)
	}
}

// limitGrowth holds the queue of the finished task t if the follow-ups that t has just submitted
// pass growth on to a queue that is above its ceiling. Follow-ups pass on growth if they take more
// space than t has freed, or if they leave a queue that has itself grown. Without the second rule,
// a chain could multiply in one queue and pile up in the next.
func (m *Machine) limitGrowth(t *Task, followUps []*fsmpb.TaskSpec) {
	if m.admission.shortage == NotHeld {
		return
	}
	g, gain := &m.admission.growth, -recordOverheadBytes-len(t.Payload)
	forEachSpecWithCallbacks(followUps, func(s *fsmpb.TaskSpec) { gain += recordOverheadBytes + len(s.GetPayload()) })
	_, hasGrown := g.ceilings.Get(t.Queue)
	forEachSpecWithCallbacks(followUps, func(s *fsmpb.TaskSpec) {
		name := queueName(s.GetQueue())
		awaited, _ := g.stoppedQueues.Get(t.Queue)
		switch _, known := g.ceilings.Get(name); {
		case gain <= 0 && (!hasGrown || name == t.Queue):
		case !known:
			g.ceilings.Set(name, m.backlogBytes(name)+g.headroom)
		case m.isAboveCeiling(name) && !slices.Contains(awaited, name):
			g.stoppedQueues.Set(t.Queue, append(slices.Clip(awaited), name))
		}
	})
}

// resumableQueues returns the held queues that may start tasks again.
func (m *Machine) resumableQueues() []string {
	if m.admission.growth.stoppedQueues.Len() == 0 {
		return nil
	}
	var queues []string
	for queue, grown := range m.admission.growth.stoppedQueues.Scan {
		if m.admission.shortage == NotHeld || !slices.ContainsFunc(grown, m.isAboveCeiling) {
			queues = append(queues, queue)
		}
	}
	return queues
}

// releaseGrowthHolds releases the queues that may start tasks again, and clears the ceilings once
// the shortage is over. It runs at the end of every tick.
func (m *Machine) releaseGrowthHolds() {
	for _, name := range m.resumableQueues() {
		m.admission.growth.stoppedQueues.Delete(name)
		if m.queueStates[name] != nil {
			m.emit(Event{Kind: QueueOpened, Name: name})
		}
	}
	if m.admission.shortage == NotHeld {
		m.admission.growth.ceilings.Clear()
	}
}
