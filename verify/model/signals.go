package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// signal gives a task what it waits for, or will wait for. From level 4 on the signals of a name are
// numbered, and the table decides who may send one.
func (m *Table) signal(c *fsmpb.Signal) Result {
	id := c.GetTask()
	if t := m.addressee(c); t != nil {
		id = t.ID
	}
	t := m.find(id)
	if t == nil {
		return Result{Outcome: m.absent(id)}
	}
	var r Result
	s := step{label: label{kind: aSignal, name: c.GetName()}, result: string(c.GetPayload()), request: c.GetRequestId()}
	if m.level >= 4 {
		if !m.maySignal(t) {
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
		}
	}
	return r
}

func (m *Table) maySignal(t *Task) bool {
	byDefault := m.caller.number() == t.Maker || m.caller.may("operate", t.Queue)
	return m.caller.may("signal", t.Queue) || byDefault && !m.queues[t.Queue].set.GetRequireSignalRole()
}

func (t *Task) hasReceived(c *fsmpb.Signal) bool {
	return c.GetRequestId() != "" && (slices.Contains(t.received, [2]string{c.GetName(), c.GetRequestId()}) ||
		slices.ContainsFunc(t.steps, func(o step) bool { return o.name == c.GetName() && o.request == c.GetRequestId() }))
}

func (w *wait) isOver(now int64) bool { return w.until != 0 && w.until <= now }

// endsWait reports whether a task waits for the next signal of a name.
func (m *Table) endsWait(t *Task, name string) bool {
	for l := (label{kind: aSignal, name: name}); ; l.index++ {
		if w := t.waitFor(l); t.known(l) == nil && (w == nil || !w.isOver(m.now)) {
			return w != nil
		}
	}
}

// addressee returns the task for a signal by unique key. From level 5 on that is the version that has it already,
// else the oldest one that waits for it, else the newest.
func (m *Table) addressee(c *fsmpb.Signal) *Task {
	holder := m.holder(c.GetUniqueKey())
	if m.level < 5 || c.GetUniqueKey() == "" {
		return holder
	}
	versions := m.all.sorted(func(t *Task) bool {
		started := t != holder && !t.Terminal() && t.broadcast == nil && t.Batch == 0
		return t.Unique == c.GetUniqueKey() && (t.ReplacedBy != 0 || started) && m.maySignal(t) && (!t.Terminal() || holder != nil && slices.Contains(holder.parents, t.ID))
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
