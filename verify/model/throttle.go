package model

import (
	"maps"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, a queue that lacks capacity starts only one new task at a time
// (docs/guides/large-values.md).

// startThrottle is the state of a queue whose starts are throttled.
type startThrottle struct {
	fullQueue string // the queue that lacks capacity, which may be another queue
	// overStorageLimit is set if fullQueue has grown by more than it may while the leader is low on
	// disk space.
	overStorageLimit bool
	awaitedTask      uint64 // no new task starts while this task is unfinished; 0: one may start
	until            int64  // when the wait for awaitedTask times out
}

// isNewWork reports whether a task is not part of a workflow that has already started.
func (m *Machine) isNewWork(t *Task) bool {
	for _, s := range t.steps {
		if s.kind != stepKindSignal {
			return false
		}
	}
	return !t.onlyCompensates() && (!t.isChild || !m.isSinceLevel6(t.Submitted))
}

// waitsForCapacity reports whether a task may not start because its queue is slowed down or stopped
// for lack of storage.
func (m *Machine) waitsForCapacity(t *Task) bool {
	return m.isThrottled(t) || m.isStoppedForDisk(t.Queue)
}

// isThrottled reports whether a task must wait because its queue runs only one new task at a time,
// and is still waiting for the previous one. Only new work has to wait (see isNewWork).
func (m *Machine) isThrottled(t *Task) bool {
	p := m.throttles[t.Queue]
	return p != nil && p.awaitedTask != 0 && m.isNewWork(t)
}

func (m *Machine) isStoppedForDisk(queue string) bool {
	p := m.throttles[queue]
	return p != nil && m.diskExhausted && p.overStorageLimit && p.fullQueue == queue
}

// storedBytes returns the total size of a queue's unfinished tasks, plus the size of its finished
// tasks' blobs.
func (m *Machine) storedBytes(queue string) (n int) {
	for _, t := range m.all {
		switch {
		case t.Queue != queue:
		case t.Terminal():
			n += totalBlobSize(t.blobs()...)
		default:
			n += m.weight(t)
		}
	}
	return n
}

// exceedsStorageLimit reports whether a queue's attempts have stored more bytes than the queue may
// gain while the leader is low on disk or memory.
func (m *Machine) exceedsStorageLimit(queue string) bool {
	limit, known := m.storageLimits[queue]
	return known && m.inShortage && m.storedBytes(queue) > limit
}

func (m *Machine) lacksCapacity(queue string) bool {
	return m.exceedsStorageLimit(queue) || !m.isWithinShare(queue, 0, m.blobCapacity()/4)
}

// throttleAfterStart runs after a task has started. If the task's queue lacks storage capacity, it
// makes the queue's next new task wait for this one.
func (m *Machine) throttleAfterStart(t *Task) {
	if m.level < 6 || (len(m.blobs) == 0 && !m.inShortage) {
		return
	}
	if m.inShortage {
		limit := m.storedBytes(t.Queue) + m.headroom
		if before, known := m.storageLimits[t.Queue]; known {
			limit = min(limit, before)
		}
		m.storageLimits[t.Queue] = limit
	}
	m.throttleIfFull(t, t.Queue)
	if p := m.throttles[t.Queue]; p != nil && m.isNewWork(t) {
		p.awaitedTask, p.until = t.ID, m.now+10*second
	}
}

// throttleAfterCalls runs after a workflow has created child tasks. If a child has blobs and its
// queue lacks storage capacity, the queue of the outermost workflow is limited to one new task at a
// time.
func (m *Machine) throttleAfterCalls(caller *Task, newWaits []openedWait) {
	for _, b := range newWaits {
		if s := b.spec.GetCall(); m.level >= 6 && len(specBlobs(s)) > 0 {
			outermost := caller
			for _, ancestor := range m.waitingAncestors(caller) {
				outermost = ancestor
			}
			m.throttleIfFull(outermost, s.GetQueue())
		}
	}
}

// throttleIfFull first evicts removable records to make room in fullQueue. If fullQueue still lacks
// capacity, it limits the queue of t to one new task at a time.
func (m *Machine) throttleIfFull(t *Task, fullQueue string) {
	m.evictForShare(fullQueue, 0, m.blobCapacity()/4)
	if !m.lacksCapacity(fullQueue) {
		return
	}
	if m.throttles[t.Queue] == nil {
		m.throttles[t.Queue] = &startThrottle{awaitedTask: t.ID, until: m.now + 10*second}
	}
	m.throttles[t.Queue].fullQueue, m.throttles[t.Queue].overStorageLimit = fullQueue, m.exceedsStorageLimit(fullQueue)
}

// updateThrottles runs at the end of a tick, for the queues that are limited to one new task at a
// time. It lifts that limit where there is capacity again. Elsewhere it lets the next task start if
// the previous one has finished, or the wait for it has timed out.
func (m *Machine) updateThrottles(c *fsmpb.Tick) {
	m.diskExhausted = c.GetExhausted()
	if !m.inShortage {
		clear(m.storageLimits)
	}
	maps.DeleteFunc(m.throttles, func(_ string, p *startThrottle) bool { return !m.lacksCapacity(p.fullQueue) })
	for _, p := range m.throttles {
		p.overStorageLimit = m.exceedsStorageLimit(p.fullQueue)
		if t := m.tasks[p.awaitedTask]; t == nil || t.Terminal() || p.until <= m.now {
			p.awaitedTask = 0
		}
	}
}
