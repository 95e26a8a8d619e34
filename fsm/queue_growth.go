package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// Follow-up tasks are part of a completion, so they can be neither rejected nor omitted. While the
// leader is low on disk or memory, they could therefore grow the backlog without bound. Delaying
// the follow-ups after they are stored would be too late, because every task of the backlog would
// still add its own. Instead, the queue whose tasks produce them is stopped (S35).
//
// Each queue that follow-ups grow during the shortage gets a size limit, called its ceiling. The
// producing queue starts no task while a queue that it has grown is above its ceiling. A pipeline
// therefore drains from its last stage, and tasks that keep creating more tasks in their own queues
// stop.

// recordOverheadBytes is the estimated size of a task without its payload.
const recordOverheadBytes = 512

// growthLimits tracks the queues that follow-up tasks have grown while the leader is low on disk or
// memory. Its maps are empty at other times.
type growthLimits struct {
	allowedGrowthBytes int64
	// maxBytesByQueue maps a queue to its size limit in bytes: its size when follow-ups first grew it,
	// plus the growth that the leader allows (headroom).
	maxBytesByQueue ordered.Map[string, int64]
	// overfullQueuesByStoppedQueue maps each queue that may start no tasks to the queues that its follow-ups have
	// grown too far. It resumes when those have shrunk.
	overfullQueuesByStoppedQueue ordered.Map[string, []string]
}

func (m *Machine) backlogBytes(name string) int64 {
	q := m.queueStates[name]
	if q == nil {
		return 0
	}
	return q.unfinishedCount()*recordOverheadBytes + q.liveBytes
}

func (m *Machine) exceedsGrowthLimit(queue string) bool {
	ceiling, _ := m.admission.followUpGrowthLimits.maxBytesByQueue.Get(queue)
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

// limitGrowth stops the queue of the finished task t if t's follow-up tasks add to a queue that is
// above its size limit (its ceiling). It applies only while the leader is low on disk or memory.
// Follow-ups count as adding to a queue in two cases:
//   - They take more space than t has freed.
//   - They go to another queue, and t's own queue has already grown. Otherwise, tasks could
//     multiply in one queue and pile up in the next.
func (m *Machine) limitGrowth(t *Task, followUps []*fsmpb.TaskSpec) {
	if m.admission.scarceResource == NotHeld {
		return
	}
	g, gain := &m.admission.followUpGrowthLimits, -recordOverheadBytes-len(t.Payload)
	forEachSpecWithCallbacks(followUps, func(s *fsmpb.TaskSpec) { gain += recordOverheadBytes + len(s.GetPayload()) })
	_, hasGrown := g.maxBytesByQueue.Get(t.Queue)
	forEachSpecWithCallbacks(followUps, func(s *fsmpb.TaskSpec) {
		name := queueName(s.GetQueue())
		awaited, _ := g.overfullQueuesByStoppedQueue.Get(t.Queue)
		switch _, known := g.maxBytesByQueue.Get(name); {
		case gain <= 0 && (!hasGrown || name == t.Queue):
		case !known:
			g.maxBytesByQueue.Set(name, m.backlogBytes(name)+g.allowedGrowthBytes)
		case m.exceedsGrowthLimit(name) && !slices.Contains(awaited, name):
			g.overfullQueuesByStoppedQueue.Set(t.Queue, append(slices.Clip(awaited), name))
		}
	})
}

// resumableQueues returns the queues that limitGrowth has stopped, but that may start tasks again.
func (m *Machine) resumableQueues() []string {
	if m.admission.followUpGrowthLimits.overfullQueuesByStoppedQueue.Len() == 0 {
		return nil
	}
	var queues []string
	for queue, grown := range m.admission.followUpGrowthLimits.overfullQueuesByStoppedQueue.Scan {
		if m.admission.scarceResource == NotHeld || !slices.ContainsFunc(grown, m.exceedsGrowthLimit) {
			queues = append(queues, queue)
		}
	}
	return queues
}

// resumeQueuesStoppedForGrowth resumes the queues that limitGrowth has stopped, if they may start tasks
// again. Once the leader is no longer low on disk or memory, it also clears the queues' size
// limits. It runs at the end of every tick.
func (m *Machine) resumeQueuesStoppedForGrowth() {
	for _, name := range m.resumableQueues() {
		m.admission.followUpGrowthLimits.overfullQueuesByStoppedQueue.Delete(name)
		if m.queueStates[name] != nil {
			m.emit(Event{Kind: QueueOpened, Name: name})
		}
	}
	if m.admission.scarceResource == NotHeld {
		m.admission.followUpGrowthLimits.maxBytesByQueue.Clear()
	}
}
