package model

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 5 on, child tasks wait for room (docs/guides/rate-limits.md).

// deferral is what a task lacks room for: its next child or, if it has finished, itself.
type deferral struct {
	queue string
	bytes int
	fence uint64
	from  int64 // it does not ask for room before; 0: it does
	tries uint32
	calls uint64 // the checksum of the calls that were left out
	first wait   // the fence and the time at which they were first asked for
}

// level is how far below a submitted task t is.
func (t *Task) level() int {
	if t.child {
		return max(t.depth, 1)
	}
	return 0
}

// hasRoom reports whether a queue takes more children of a level. Tasks above that level do not count.
func (m *Machine) hasRoom(queue string, level int, all load) bool {
	q := m.queues[queue]
	tooLarge := (q != nil && q.set.MaxBytes != nil && all.bytes > int(q.set.GetMaxBytes())) || (m.short && all.bytes > 4<<20)
	if m.level >= 6 && all.tasks == 1 && tooLarge { // it needs only a queue that is within its limits
		all.bytes = 0
	}
	for _, t := range m.live {
		if t.Queue == queue && !t.Terminal() && t.level() >= level {
			all = load{all.tasks + 1, all.bytes + m.weight(t)}
		}
	}
	within := func(tasks, bytes *uint64) bool {
		return (tasks == nil || all.tasks <= int(*tasks)) && (bytes == nil || all.bytes <= int(*bytes) || all.tasks == 1)
	}
	return (q == nil || within(q.set.MaxTasks, q.set.MaxBytes)) && (!m.short || within(new(uint64(100)), new(uint64(4<<20))))
}

// wants returns the queue and the level in which a task asks for room now; level 0: it does not.
func (t *Task) wants() (queue string, level int) {
	switch {
	case t.deferral == nil || t.deferral.from != 0:
	case t.parked:
		return t.deferral.queue, t.level() + 1
	case t.Terminal():
		return t.deferral.queue, t.level()
	}
	return "", 0
}

func (t *Task) defersUnder(fence uint64) bool { return t.deferral != nil && t.deferral.fence == fence }

// mayCall reports whether a task may start one more child, beside those that the same command adds.
func (m *Machine) mayCall(t *Task, s *fsmpb.TaskSpec, added loads) bool {
	queue, open := s.GetQueue(), len(t.calls())
	added[queue] = load{added[queue].tasks + 1, added[queue].bytes + loadOf(s).bytes}
	if open == 0 && m.meetsOrder(t, queue) {
		return true
	}
	overtakes := t.deferral == nil && slices.ContainsFunc(m.all, func(o *Task) bool {
		in, level := o.wants()
		return in == queue && level == t.level()+1
	})
	return m.hasRoom(queue, t.level()+1, added[queue]) && !overtakes && (!m.short || open < 100)
}

// meetsOrder reports whether a task calls into an ordered queue, or runs in the turn of a key.
func (m *Machine) meetsOrder(t *Task, queue string) bool {
	ordered := func(name string) bool { return m.queues[name] != nil && m.queues[name].set.GetOrdered() != unordered }
	return ordered(queue) || t.Key != "" && ordered(t.Queue) ||
		t.child && m.waiterOf(t.Follows, t.ID) != nil && m.meetsOrder(m.tasks[t.Follows], queue)
}

// deferCalls notes the first call of an attempt that was left out. why may be nil.
func (m *Machine) deferCalls(t *Task, fence uint64, why *fsmpb.Deferral) {
	if why == nil || t.defersUnder(fence) {
		return
	}
	m.touch(t)
	d := &deferral{queue: why.GetQueue(), bytes: int(why.GetBytes()), fence: fence, tries: 1}
	if len(t.calls()) > 0 {
		d.from = m.now + 5*second
	} else if t.deferral != nil {
		d.tries += t.deferral.tries
	}
	if why.GetWait() > 0 {
		d.from = m.now + why.GetWait() + backoff(t.ID, d.tries, second/10, 30*second)
	}
	t.deferral = d
}

// missingCalls returns the checksum of the calls that a task asks for and does not have.
func (t *Task) missingCalls(asked []*fsmpb.Park, leftOut *fsmpb.Deferral) uint64 {
	sum, counted := leftOut.GetCalls(), make(map[label]bool)
	for _, p := range asked {
		if l := (label{p.GetKind(), p.GetIndex(), p.GetName()}); l.kind == aCall && t.known(l) == nil && t.waitFor(l) == nil && !counted[l] {
			digest := sha256.Sum256([]byte(p.GetName()))
			sum, counted[l] = sum+binary.BigEndian.Uint64(digest[:8]), true
		}
	}
	return sum
}

// withRoom returns the tasks that a tick lets continue: in each queue and level the oldest that fit together.
func (m *Machine) withRoom() (admitted []*Task) {
	if m.nextOffer > m.now {
		return nil
	}
	type where struct {
		queue string
		level int
	}
	offered := make(map[where]load)
	for _, t := range m.all {
		if queue, level := t.wants(); level > 0 {
			at := where{queue, level}
			offered[at] = load{offered[at].tasks + 1, offered[at].bytes + t.deferral.bytes}
			if m.hasRoom(queue, level, offered[at]) {
				admitted = append(admitted, t)
			}
		}
	}
	return admitted
}

func (m *Machine) offerRoom() {
	for _, t := range m.all {
		if _, level := t.wants(); level > 0 && m.needsNoRoom(t) {
			m.letContinue(t)
		}
	}
	for _, t := range m.withRoom() {
		m.nextOffer = m.now + second/50
		m.letContinue(t)
	}
}

func (m *Machine) letContinue(t *Task) {
	if m.touch(t); t.parked {
		t.wake()
	} else {
		t.deferral = nil
		m.toReview(t.ID, t.Follows)
	}
}

// needsNoRoom reports whether a task was deferred for a queue, and has met an order since.
func (m *Machine) needsNoRoom(t *Task) bool {
	return t.deferral != nil && t.deferral.queue != "" && (t.Terminal() || len(t.calls()) == 0) && m.meetsOrder(t, t.deferral.queue)
}

// takesTask is takes for a new task, whose callbacks need room too.
func (m *Machine) takesTask(added loads, s *fsmpb.TaskSpec) string {
	return cmp.Or(m.takes(added, s.GetQueue(), loadOf(s)), m.takesCallbacks(s.GetOnSuccess()))
}

func (m *Machine) takesCallbacks(lists ...[]*fsmpb.TaskSpec) string {
	for _, s := range slices.Concat(lists...) {
		if m.level >= 5 && m.takes(make(loads), s.GetQueue(), loadOf(s)) != "" {
			return "CALLBACK_QUEUE_FULL"
		}
	}
	return ""
}
