package model

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 2 on, queues are created and removed automatically
// (docs/guides/rate-limits.md).

const idleQueueTimeout = 10 * minute

// markQueueUsed resets a queue's idle time.
func (m *Machine) markQueueUsed(name string) {
	if q := m.queues[name]; q != nil {
		q.idleSince = 0
	}
}

// countStagedTasks counts a queue's tasks in open batches.
func (m *Machine) countStagedTasks(name string) (n uint64) {
	for _, b := range m.batches {
		for _, c := range b.chunks {
			for _, s := range c.GetTasks() {
				if s.GetQueue() == name {
					n++
				}
			}
		}
	}
	return n
}

func (m *Machine) countSchedules(name string) (n uint64) {
	for _, s := range m.schedules {
		if s.spec.GetTask().GetQueue() == name {
			n++
		}
	}
	return n
}

// updateIdleTimes runs after each entry, and records since when each queue has been unused.
func (m *Machine) updateIdleTimes() {
	if m.level < 2 {
		return
	}
	busy := make(map[string]bool)
	for _, s := range m.sessions {
		for _, q := range s.queues {
			busy[q.GetQueue()] = true
		}
	}
	for name, q := range m.queues {
		switch {
		case busy[name] || q.paused || proto.Size(q.settings) > 0 || m.countStagedTasks(name)+m.countSchedules(name) > 0,
			slices.ContainsFunc(m.all, func(t *Task) bool { return t.Queue == name }):
			q.idleSince = 0
		case q.idleSince == 0:
			q.idleSince = m.now
		}
	}
}

// dropIdleQueues removes the queues that have been unused for idleQueueTimeout.
func (m *Machine) dropIdleQueues() {
	for name, q := range m.queues {
		if q.idleSince != 0 && q.idleSince+idleQueueTimeout <= m.now {
			delete(m.queues, name)
		}
	}
}

// deleteQueue removes a queue that has no unfinished tasks and to which no schedule submits. If the
// queue has records of finished tasks, the command must ask to delete them too.
func (m *Machine) deleteQueue(c *fsmpb.DeleteQueue) Result {
	name := c.GetQueue()
	erases := c.GetArchived() || (c.GetRecords() && m.level >= 5)
	if erases && m.queues[name] == nil {
		m.archive.eraseQueue(name)
	}
	switch {
	case m.queues[name] == nil && c.GetArchived():
		return Result{Outcome: "ACCEPTED"}
	case m.queues[name] == nil:
		return Result{Outcome: "NO_QUEUE"}
	}
	unfinished, records := m.countStagedTasks(name), uint64(0)
	tasks := m.all.sorted(func(t *Task) bool { return t.Queue == name }, byID)
	for _, t := range tasks {
		if t.Terminal() {
			records++
		}
		if !t.Terminal() || t.owesCallbacks() {
			unfinished++
		}
	}
	schedules := m.countSchedules(name)
	if unfinished+schedules > 0 || (records > 0 && !c.GetRecords()) {
		return Result{Outcome: "QUEUE_IN_USE", IDs: []uint64{unfinished, schedules, records}}
	}
	if read := m.all.sorted(func(t *Task) bool { return t.Queue == name && m.isNeededChild(t) }, byID); len(read) > 0 {
		return Result{Outcome: "QUEUE_IN_USE", IDs: []uint64{0, 0, 0, uint64(len(read))}}
	}
	if erases {
		m.archive.eraseQueue(name)
	}
	// Remove the newest tasks first, so that a broadcast's per-worker tasks are removed before the
	// broadcast.
	for _, t := range slices.Backward(tasks) {
		m.clearDeadlines(t.blobs()...)
		m.dropRecord(t)
	}
	delete(m.queues, name)
	return Result{Outcome: "ACCEPTED", Count: records}
}
