package model

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// signal gives a task what it waits for, or will wait for. From level 4 on the signals of a name are
// numbered, and the table decides who may send one.
func (m *Machine) signal(c *fsmpb.Signal) Result {
	id := c.GetTask()
	if t := m.addressee(c); t != nil {
		id = t.ID
	}
	asked := m.requests[askedAs(c)]
	if asked != nil {
		id = asked.task
	}
	t := m.find(id)
	if t == nil && asked != nil {
		if m.caller.number() != asked.maker && !m.caller.may("read", asked.queue) {
			return Result{Outcome: "NOT_PERMITTED"}
		}
		return Result{Outcome: "DUPLICATE", IDs: []uint64{id}}
	}
	if t == nil {
		return Result{Outcome: m.absent(id)}
	}
	var r Result
	s := step{label: label{kind: aSignal, name: c.GetName()}, result: string(c.GetPayload()), request: c.GetRequestId()}
	if m.level >= 4 {
		if !m.maySend(t, c) {
			return Result{Outcome: "NOT_PERMITTED"}
		}
		if r.IDs = []uint64{id}; m.caller != nil {
			s.sender = m.caller.set.GetName()
		}
	}
	switch {
	case t.hasReceived(c):
		r.Outcome = "DUPLICATE"
	case t.Terminal(), t.State == Stopping && t.Stop == "cancelled":
		r.Outcome = "ALREADY_TERMINAL"
	case t.broadcast != nil:
		r.Outcome = "NO_HANDLER"
	case m.level >= 4 && !m.endsWait(t, s.name) && m.takes(make(loads), t.Queue, load{0, s.size()}) != "":
		r.Outcome = "QUEUE_FULL"
	default:
		before := m.catchUp(t)
		for m.level >= 4 && t.known(s.label) != nil {
			s.index++
		}
		if r.Outcome = m.admitStep(t, s); r.Outcome == "ACCEPTED" {
			m.deliver(t, s)
			m.wakeFor(t, before)
			if key := askedAs(c); key != "" && m.requests[key] == nil {
				m.requests[key] = &request{task: id, created: m.now, maker: m.caller.number(), over: true, queue: t.Queue}
			}
		}
	}
	return r
}

// maySend reports whether the caller may signal a task, and read it if it asks.
func (m *Machine) maySend(t *Task, c *fsmpb.Signal) bool {
	if c.GetAsk() && m.caller.number() != t.Maker && !m.caller.may("read", t.Queue) {
		return false
	}
	byDefault := m.caller.number() == t.Maker || m.caller.may("operate", t.Queue)
	return m.caller.may("signal", t.Queue) || byDefault && !m.queues[t.Queue].set.GetRequireSignalRole()
}

func (t *Task) hasReceived(c *fsmpb.Signal) bool {
	return c.GetRequestId() != "" && (slices.Contains(t.received, [2]string{c.GetName(), c.GetRequestId()}) ||
		slices.ContainsFunc(t.steps, func(o step) bool { return o.name == c.GetName() && o.request == c.GetRequestId() }))
}

func (w *wait) isOver(now int64) bool { return w.until != 0 && w.until <= now }

// endsWait reports whether a task waits for the next signal of a name.
func (m *Machine) endsWait(t *Task, name string) bool {
	for l := (label{kind: aSignal, name: name}); ; l.index++ {
		if w := t.waitFor(l); t.known(l) == nil && (w == nil || !w.isOver(m.now)) {
			return w != nil
		}
	}
}

// addressee returns a task of a signal's unique key. From level 5 on that is the version that has it already,
// else the oldest one that waits for it, else the newest.
func (m *Machine) addressee(c *fsmpb.Signal) *Task {
	holder := m.holder(c.GetUniqueKey())
	if m.level < 5 || c.GetUniqueKey() == "" {
		return holder
	}
	versions := m.all.sorted(func(t *Task) bool {
		started := t != holder && !t.Terminal() && t.broadcast == nil && t.Batch == 0
		return t.Unique == c.GetUniqueKey() && (t.ReplacedBy != 0 || started) && m.maySend(t, c) && (!t.Terminal() || holder != nil && slices.Contains(holder.parents, t.ID))
	}, byID)
	for _, t := range append(versions, holder) {
		if t != nil && t.hasReceived(c) {
			return t
		}
	}
	for _, t := range versions {
		if !t.stopsForGood() && slices.ContainsFunc(t.waits, func(w *wait) bool { return w.kind == aSignal && w.name == c.GetName() && !w.isOver(m.now) }) {
			return t
		}
	}
	for _, t := range slices.Backward(versions) {
		if holder == nil && t.ReplacedBy == 0 {
			return t
		}
	}
	return holder
}

// signalOrStart sends a signal by unique key, to a new task if no other has the key.
func (m *Machine) signalOrStart(c *fsmpb.Signal, s *fsmpb.TaskSpec) Result {
	if m.addressee(c) != nil || m.requests[askedAs(c)] != nil {
		return m.signal(c)
	}
	if q := m.queues[s.GetQueue()]; q != nil && q.set.GetRequireSignalRole() && !m.caller.may("signal", s.GetQueue()) {
		return Result{Outcome: "NOT_PERMITTED"}
	}
	size := loadOf(s).bytes + len(c.GetName()) + len(c.GetPayload()) + len(c.GetRequestId())
	if m.caller != nil {
		size += len(m.caller.set.GetName())
	}
	if full := m.takes(make(loads), s.GetQueue(), load{1, size}); full != "" {
		return Result{Outcome: full, Outcomes: []string{full}, IDs: []uint64{0}}
	}
	r := m.submit(&fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{s}})
	if r.Outcome == "ACCEPTED" {
		r.Outcome = m.signal(c).Outcome
	}
	return r
}

// leaveSignals marks the signals that a handler has not read, unless it has asked not to succeed with one of them (S46).
func (t *Task) leaveSignals(read []*fsmpb.ReceivedSignals) (succeeds bool) {
	steps := slices.Clone(t.steps)
	for i, s := range steps {
		if s.kind != aSignal || s.error != "" {
			continue
		}
		steps[i].unread = s.newest >= t.Fence
		for _, r := range read {
			if r.GetName() != s.name {
				continue
			}
			if steps[i].unread = s.index >= r.GetCount(); steps[i].unread && r.GetNonePending() {
				return false
			}
		}
	}
	t.steps = steps
	return true
}

// bidFarewell signals a child that has begun, once in each generation, if its caller has asked for that and may.
func (m *Machine) bidFarewell(t *Task) bool {
	begun := t.Attempts > 0 || len(t.waits) > 0 || slices.ContainsFunc(t.steps, func(s step) bool { return s.kind != aSignal })
	s, from := step{label: label{kind: aSignal, name: t.farewell}, request: fmt.Sprint("cancellation ", t.Generation)}, m.numbered(t.Maker)
	if t.farewell == "" || !begun {
		return false
	}
	revoked, guarded := t.Maker != 0 && from == nil, m.queues[t.Queue].set.GetRequireSignalRole()
	if (revoked && m.level < 6) || (guarded && (revoked || !from.may("signal", t.Queue))) {
		if m.level >= 6 {
			t.Error = "cancelled without its cancel signal: its queue requires the role signal, and the token that called it is revoked or lacks that role"
		}
		return false
	}
	if from != nil {
		s.sender = from.set.GetName()
	}
	if !t.hasReceived(&fsmpb.Signal{Name: s.name, RequestId: s.request}) {
		before := m.catchUp(t)
		for t.known(s.label) != nil {
			s.index++
		}
		m.deliver(t, s)
		m.wakeFor(t, before)
	}
	m.findTurns(t)
	return true
}
