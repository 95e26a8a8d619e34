package model

import (
	"maps"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, a queue that lacks capacity starts only one new task at a time
// (docs/guides/large-values.md).

// startThrottle is the state of a queue whose starts are throttled.
type startThrottle struct {
	fullQueue        string // the queue that lacks capacity, which may be another queue
	overStorageLimit bool   // fullQueue has used up its headroom during a shortage of disk space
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
	return !t.isChild || !m.isSinceLevel6(t.Submitted)
}

// waitsForCapacity reports whether its queue's throttle prevents a task from starting.
func (m *Machine) waitsForCapacity(t *Task) bool {
	return m.isThrottled(t) || m.isStoppedForDisk(t.Queue)
}

// isThrottled reports whether a task is new work, and its queue is waiting for the last new task
// that it started.
func (m *Machine) isThrottled(t *Task) bool {
	p := m.throttles[t.Queue]
	return p != nil && p.awaitedTask != 0 && m.isNewWork(t)
}

func (m *Machine) isStoppedForDisk(queue string) bool {
	p := m.throttles[queue]
	return p != nil && m.diskExhausted && p.overStorageLimit && p.fullQueue == queue
}

// storedBytes returns the weight of a queue's unfinished tasks plus the size of its finished tasks'
// blobs.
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

// exceedsStorageLimit reports whether a queue's attempts have used up the headroom of the current shortage.
func (m *Machine) exceedsStorageLimit(queue string) bool {
	limit, known := m.storageLimits[queue]
	return known && m.inShortage && m.storedBytes(queue) > limit
}

func (m *Machine) lacksCapacity(queue string) bool {
	return m.exceedsStorageLimit(queue) || !m.isWithinShare(queue, 0, m.blobCapacity()/4)
}

// throttleAfterStart updates the throttle of a queue after one of its tasks has started.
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

// throttleAfterCalls updates the throttles after a task has created child tasks.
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

// throttleIfFull throttles the queue of t if fullQueue still lacks capacity after removable records
// have been evicted.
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

// updateThrottles runs at the end of a tick. It removes the throttles that are no longer needed,
// and ends waits that are over.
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
