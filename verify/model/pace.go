package model

import (
	"maps"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, a queue that lacks room starts one new task at a time (docs/guides/large-values.md).

// startThrottle is the state of such a queue.
type startThrottle struct {
	fullQueue   string // the queue that lacks room
	grown       bool   // it has grown during a shortage of disk space
	awaitedTask uint64 // no new task starts while this one is unfinished; 0: one may
	until       int64  // but from then on
}

// isNewWork reports whether a task does not belong to a workflow that has begun.
func (m *Machine) isNewWork(t *Task) bool {
	for _, s := range t.steps {
		if s.kind != stepSignal {
			return false
		}
	}
	return !t.isChild || !m.isSinceLevel6(t.Submitted)
}

// waitsForCapacity reports whether the pace of its queue keeps a task from starting.
func (m *Machine) waitsForCapacity(t *Task) bool {
	return m.isThrottled(t) || m.isStoppedForDisk(t.Queue)
}

// isThrottled reports whether a task is new, and its queue waits for the new task that it has started last.
func (m *Machine) isThrottled(t *Task) bool {
	p := m.throttles[t.Queue]
	return p != nil && p.awaitedTask != 0 && m.isNewWork(t)
}

func (m *Machine) isStoppedForDisk(queue string) bool {
	p := m.throttles[queue]
	return p != nil && m.diskExhausted && p.grown && p.fullQueue == queue
}

// storedBytes is the weight of a queue's unfinished tasks, and the blobs of its finished ones.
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

// hasGrown reports whether a queue's attempts have used up the headroom of this shortage.
func (m *Machine) hasGrown(queue string) bool {
	limit, known := m.storageLimits[queue]
	return known && m.inShortage && m.storedBytes(queue) > limit
}

func (m *Machine) lacksCapacity(queue string) bool {
	return m.hasGrown(queue) || !m.isWithinShare(queue, 0, m.blobCapacity()/4)
}

// throttleAfterStart follows the start of a task.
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

// throttleAfterCalls follows the creation of child tasks.
func (m *Machine) throttleAfterCalls(caller *Task, newWaits []newWait) {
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

// throttleIfFull slows the queue of a task down if some queue lacks room.
func (m *Machine) throttleIfFull(t *Task, fullQueue string) {
	m.evictForShare(fullQueue, 0, m.blobCapacity()/4)
	if !m.lacksCapacity(fullQueue) {
		return
	}
	if m.throttles[t.Queue] == nil {
		m.throttles[t.Queue] = &startThrottle{awaitedTask: t.ID, until: m.now + 10*second}
	}
	m.throttles[t.Queue].fullQueue, m.throttles[t.Queue].grown = fullQueue, m.hasGrown(fullQueue)
}

// updateThrottles is the end of a tick.
func (m *Machine) updateThrottles(c *fsmpb.Tick) {
	m.diskExhausted = c.GetExhausted()
	if !m.inShortage {
		clear(m.storageLimits)
	}
	maps.DeleteFunc(m.throttles, func(_ string, p *startThrottle) bool { return !m.lacksCapacity(p.fullQueue) })
	for _, p := range m.throttles {
		p.grown = m.hasGrown(p.fullQueue)
		if t := m.tasks[p.awaitedTask]; t == nil || t.Terminal() || p.until <= m.now {
			p.awaitedTask = 0
		}
	}
}
