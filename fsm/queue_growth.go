package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// Follow-ups are part of a completion, so they can be neither rejected nor left out. To hold them once they are
// stored would be too late, because the whole backlog would still multiply once. During a shortage the queue that
// produces them is held instead (S35): it starts no task while a queue that it has grown is above its ceiling.
//
// A pipeline thus drains from its end, and a chain that multiplies within its own queues stops.

// recordOverheadBytes stands for what a task takes beside its payload.
const recordOverheadBytes = 512

// growthLimits is empty unless there is a shortage.
type growthLimits struct {
	headroom int64
	ceilings ordered.Map[string, int64]    // queue → its size when follow-ups first grew it, and the headroom
	holds    ordered.Map[string, []string] // held queue → the queues that it waits for
}

func (m *Machine) queueSize(name string) int64 {
	q := m.queueStates[name]
	if q == nil {
		return 0
	}
	return q.unfinishedCount()*recordOverheadBytes + q.liveBytes
}

func (m *Machine) isAboveCeiling(queue string) bool {
	ceiling, _ := m.admission.growth.ceilings.Get(queue)
	return m.queueSize(queue) > ceiling
}

// forEachSpecWithCallbacks calls do for specs, and for the callbacks that they bring along.
func forEachSpecWithCallbacks(specs []*fsmpb.TaskSpec, do func(*fsmpb.TaskSpec)) {
	for _, s := range specs {
		do(s)
		forEachSpecWithCallbacks(s.GetOnSuccess(), do)
		forEachSpecWithCallbacks(s.GetOnDead(), do)
	}
}

// limitGrowth holds the queue of a finished task if the follow-ups that it has just submitted pass growth on to a
// queue above its ceiling. They do if they take more room than the task has freed, or if they leave a queue that
// has grown: otherwise a chain could multiply in one queue and pile up in the next.
func (m *Machine) limitGrowth(t *Task, followUps []*fsmpb.TaskSpec) {
	if m.admission.shortage == NotHeld {
		return
	}
	g, gain := &m.admission.growth, -recordOverheadBytes-len(t.Payload)
	forEachSpecWithCallbacks(followUps, func(s *fsmpb.TaskSpec) { gain += recordOverheadBytes + len(s.GetPayload()) })
	_, hasGrown := g.ceilings.Get(t.Queue)
	forEachSpecWithCallbacks(followUps, func(s *fsmpb.TaskSpec) {
		name := queueName(s.GetQueue())
		awaited, _ := g.holds.Get(t.Queue)
		switch _, known := g.ceilings.Get(name); {
		case gain <= 0 && (!hasGrown || name == t.Queue):
		case !known:
			g.ceilings.Set(name, m.queueSize(name)+g.headroom)
		case m.isAboveCeiling(name) && !slices.Contains(awaited, name):
			g.holds.Set(t.Queue, append(slices.Clip(awaited), name))
		}
	})
}

// releasableGrowthHolds returns the held queues that may start tasks again.
func (m *Machine) releasableGrowthHolds() []string {
	if m.admission.growth.holds.Len() == 0 {
		return nil
	}
	var queues []string
	for queue, grown := range m.admission.growth.holds.Scan {
		if m.admission.shortage == NotHeld || !slices.ContainsFunc(grown, m.isAboveCeiling) {
			queues = append(queues, queue)
		}
	}
	return queues
}

// releaseGrowthHolds is the end of every tick.
func (m *Machine) releaseGrowthHolds() {
	for _, name := range m.releasableGrowthHolds() {
		m.admission.growth.holds.Delete(name)
		if m.queueStates[name] != nil {
			m.emit(Event{Kind: QueueOpened, Name: name})
		}
	}
	if m.admission.shortage == NotHeld {
		m.admission.growth.ceilings.Clear()
	}
}
