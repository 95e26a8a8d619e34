package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models the signals of signal-with-start that a task has not read when it succeeds, from
// feature level 8 on (S59, docs/reference/workflows.md).

// passUnreadSignals gives those signals to the next task with t's unique key. t is about to succeed,
// and its unread signals are marked.
func (m *Machine) passUnreadSignals(t *Task) {
	hasRead := len(t.received) > 0 || slices.ContainsFunc(t.steps, func(s step) bool { return s.kind == stepKindSignal && s.error == "" && !s.unread })
	var next *Task
	for i, s := range t.steps {
		if !s.unread || !s.passesOn || t.UntilStart || (!hasRead && s.at <= t.Submitted) {
			continue
		}
		if next == nil {
			next = m.nextWithKey(t)
		}
		if m.inheritSignal(next, s) {
			t.steps[i].task = next.ID
		}
	}
}

// nextWithKey returns the task that has t's unique key after t, which it submits if necessary.
func (m *Machine) nextWithKey(t *Task) *Task {
	switch holder := m.uniqueKeyHolder(m.taskKey(t)); {
	case holder == t:
		t.HasSuccessor = true
	case holder != nil:
		return holder
	}
	spec := t.copySpec()
	spec.UniqueKey, spec.UniqueUntilResolved = t.Unique, t.UntilResolved
	next := m.addTask(spec)
	next.Maker, next.needs = t.Maker, t.needs
	m.activate(next)
	return next
}

// copySpec returns the spec of a task like t, without its keys, resources, start time and relations.
func (t *Task) copySpec() *fsmpb.TaskSpec {
	unlessFollowing := func(value int64, follows bool) *int64 {
		if follows {
			return nil
		}
		return &value
	}
	spec := &fsmpb.TaskSpec{
		Queue: cmp.Or(t.KeyQueue, t.Queue), Kind: t.Kind, Program: t.Program,
		Payload: []byte(t.Payload), PayloadBlob: t.PayloadBlob, ContentType: t.ContentType, Attachments: t.Attachments,
		Priority: new(t.Priority), Deadline: t.timeLimit, ConcurrencyKey: t.Key, Labels: t.labels, Require: t.Require,
		OnSuccess: t.onSuccess, OnDead: t.onDead, FollowUp: t.followUp,
		Timeout:     unlessFollowing(t.Timeout, t.HasDefaultTimeout),
		BackoffBase: unlessFollowing(t.BackoffBase, t.FollowsBackoffBase),
		BackoffMax:  unlessFollowing(t.BackoffMax, t.FollowsBackoffMax),
		Retain:      unlessFollowing(t.Retain, t.usesQueueRetention),
	}
	if !t.FollowsAttempts {
		spec.MaxAttempts = new(t.MaxAttempts)
	}
	return spec
}

// inheritSignal adds another task's signal to t, and reports whether t has it afterwards.
func (m *Machine) inheritSignal(t *Task, s step) bool {
	if t.hasReceived(&fsmpb.Signal{Name: s.name, RequestId: s.requestID}) {
		return true
	}
	if t.Terminal() || t.isCancelling() || t.broadcast != nil {
		return false
	}
	before := m.fireTimersBeforeStep(t)
	s.index, s.unread = 0, false
	for t.findStep(s.stepKey) != nil {
		s.index++
	}
	m.deliver(t, s)
	m.wakeIfNeeded(t, before)
	return true
}
