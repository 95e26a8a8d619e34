package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// Follow-up tasks are part of a completion, so they can be neither rejected nor omitted. While the
// leader is low on disk or memory, they could therefore enlarge the backlog without bound. Delaying
// the follow-ups after they are stored would be too late, because every task of the backlog would
// still add its own. Instead, the queue whose tasks produce the follow-ups stops starting tasks
// (invariant S35).
//
// During the shortage, each queue that follow-ups enlarge gets a temporary size limit. While such a
// queue is above its limit, the queue that produced the follow-ups starts no task. A pipeline
// therefore drains from its last stage, and tasks that keep creating more tasks in their own queues
// stop.

// recordOverheadBytes is the estimated size of a task without its payload.
const recordOverheadBytes = 512

// growthLimits limits how much follow-up tasks may add to the backlogs of queues while the leader
// is low on disk or memory. Its maps are empty at other times.
type growthLimits struct {
	allowedGrowthBytes int64
	// maxBytesByQueue holds the temporary size limit of each queue that follow-up tasks have
	// enlarged. The limit is the queue's size when that first happened, plus allowedGrowthBytes.
	maxBytesByQueue ordered.Map[string, int64]
	// overfullQueuesByStoppedQueue has an entry for each queue that may start no tasks. The entry
	// lists the queues that its follow-up tasks have taken above their size limits. The stopped
	// queue resumes when all of those are within their limits again.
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

// forEachSpecWithCallbacks calls do for each spec, and recursively for its callbacks.
func forEachSpecWithCallbacks(specs []*fsmpb.TaskSpec, do func(*fsmpb.TaskSpec)) {
	for _, s := range specs {
		do(s)
		forEachSpecWithCallbacks(s.Callbacks(), do)
	}
}

// limitGrowth keeps follow-up tasks from enlarging a backlog without bound while the leader is low
// on disk or memory. If the follow-ups of the finished task t enlarge a queue, that queue gets a
// temporary size limit. If the queue is already above its limit, t's own queue stops starting
// tasks.
//
// Follow-ups count as enlarging a queue in two cases:
//   - They take more space than t has freed.
//   - They go to another queue, and t's own queue already has a size limit. Without this rule,
//     tasks could multiply in one queue and pile up in the next.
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

// resumableQueues returns the queues that were stopped because their follow-up tasks enlarged a
// backlog too much, but that may now start tasks again.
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

// resumeQueuesStoppedForGrowth lets the queues that resumableQueues returns start tasks again. Once
// the leader is no longer low on disk or memory, it also clears all temporary size limits. It runs
// at the end of every tick.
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
