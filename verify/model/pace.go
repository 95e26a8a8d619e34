package model

import (
	"maps"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, a queue that lacks room starts one new task at a time (docs/guides/large-values.md).

// pace is the state of such a queue.
type pace struct {
	lacking string // the queue that lacks room
	grown   bool   // it has grown during a shortage of disk space
	awaited uint64 // no new task starts while this one is unfinished; 0: one may
	until   int64  // but from then on
}

// isNew reports whether a task does not belong to a workflow that has begun.
func (m *Machine) isNew(t *Task) bool {
	for _, s := range t.steps {
		if s.kind != aSignal {
			return false
		}
	}
	return !t.child || !m.sinceLevel6(t.Submitted)
}

// waitsForRoom reports whether the pace of its queue keeps a task from starting.
func (m *Machine) waitsForRoom(t *Task) bool {
	return m.waitsForPace(t) || m.stoppedForDisk(t.Queue)
}

// waitsForPace reports whether a task is new, and its queue waits for the new task that it has started last.
func (m *Machine) waitsForPace(t *Task) bool {
	p := m.paces[t.Queue]
	return p != nil && p.awaited != 0 && m.isNew(t)
}

func (m *Machine) stoppedForDisk(queue string) bool {
	p := m.paces[queue]
	return p != nil && m.exhausted && p.grown && p.lacking == queue
}

// stored is the weight of a queue's unfinished tasks, and the blobs of its finished ones.
func (m *Machine) stored(queue string) (n int) {
	for _, t := range m.all {
		switch {
		case t.Queue != queue:
		case t.Terminal():
			n += sizeOf(t.blobs()...)
		default:
			n += m.weight(t)
		}
	}
	return n
}

// hasGrown reports whether a queue's attempts have used up the headroom of this shortage.
func (m *Machine) hasGrown(queue string) bool {
	most, known := m.mayStore[queue]
	return known && m.short && m.stored(queue) > most
}

func (m *Machine) lacksRoom(queue string) bool {
	return m.hasGrown(queue) || !m.withinShare(queue, 0, m.blobBytes()/4)
}

// paceAfterStart follows the start of a task.
func (m *Machine) paceAfterStart(t *Task) {
	if m.level < 6 || (len(m.blobs) == 0 && !m.short) {
		return
	}
	if m.short {
		most := m.stored(t.Queue) + m.headroom
		if before, known := m.mayStore[t.Queue]; known {
			most = min(most, before)
		}
		m.mayStore[t.Queue] = most
	}
	m.paceFor(t, t.Queue)
	if p := m.paces[t.Queue]; p != nil && m.isNew(t) {
		p.awaited, p.until = t.ID, m.now+10*second
	}
}

// paceAfterCalls follows the creation of child tasks.
func (m *Machine) paceAfterCalls(caller *Task, all []begun) {
	for _, b := range all {
		if s := b.asked.GetCall(); m.level >= 6 && len(blobsOf(s)) > 0 {
			outermost := caller
			for _, above := range m.above(caller) {
				outermost = above
			}
			m.paceFor(outermost, s.GetQueue())
		}
	}
}

// paceFor slows the queue of a task down if some queue lacks room.
func (m *Machine) paceFor(t *Task, lacking string) {
	m.freeShare(lacking, 0, m.blobBytes()/4)
	if !m.lacksRoom(lacking) {
		return
	}
	if m.paces[t.Queue] == nil {
		m.paces[t.Queue] = &pace{awaited: t.ID, until: m.now + 10*second}
	}
	m.paces[t.Queue].lacking, m.paces[t.Queue].grown = lacking, m.hasGrown(lacking)
}

// reviewPaces is the end of a tick.
func (m *Machine) reviewPaces(c *fsmpb.Tick) {
	m.exhausted = c.GetExhausted()
	if !m.short {
		clear(m.mayStore)
	}
	maps.DeleteFunc(m.paces, func(_ string, p *pace) bool { return !m.lacksRoom(p.lacking) })
	for _, p := range m.paces {
		p.grown = m.hasGrown(p.lacking)
		if t := m.tasks[p.awaited]; t == nil || t.Terminal() || p.until <= m.now {
			p.awaited = 0
		}
	}
}
