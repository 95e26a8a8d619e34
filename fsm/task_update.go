package fsm

import (
	"bytes"
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file changes existing tasks. An update changes a waiting task, and a retry may change a task
// before it runs again. In both cases the task keeps its id, its history and all options that the
// change does not set (S29).

// Changed is the set of a task's fields that an update or a retry has set.
type Changed uint8

// The bits of Changed, one for each field.
const (
	ChangedQueue Changed = 1 << iota
	ChangedPriority
	ChangedTimeout
	ChangedAttempts
	ChangedStart
	ChangedPayload
)

// update applies an Update command, which changes waiting tasks.
func (m *Machine) update(c *fsmpb.Update) Result {
	outcomes := make([]Outcome, len(c.GetTasks()))
	for i, id := range c.GetTasks() {
		t, o := m.findTask(id)
		if t != nil {
			o = m.updateTask(t, c.GetChange(), m.callerToken())
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// updateTask changes a task if that is allowed.
func (m *Machine) updateTask(t *Task, c *fsmpb.Change, mover uint64) Outcome {
	if o := m.checkUpdate(t, c); o != Accepted {
		return o
	}
	if changesQueue(t, c) {
		if o := m.checkRetryOrMove(t, c, mover); o != Accepted {
			return o
		}
	}
	m.applyChange(t, c)
	return Accepted
}

// checkUpdate returns Accepted if t can take the change c, apart from the checks of a move. The start
// time of a suspended workflow cannot be changed, because its handler decides when it continues. With an
// earlier start, the workflow would cut a sleep short, or run before the awaited signal has arrived.
func (m *Machine) checkUpdate(t *Task, c *fsmpb.Change) Outcome {
	switch {
	case c == nil || !t.IsPending() || !allowsChange(t, c) || (t.Steps().Parked && changesStart(c)):
		return NotChangeable
	case m.startsTooLate(c, t.Expiry()):
		return NeverRuns
	}
	return Accepted
}

// SealedType is the content type of an encrypted payload (package sealed), which can only be decrypted
// in the queue that it was submitted to.
const SealedType = "application/vnd.taskraft.sealed"

// allowsChange reports whether c is allowed for this type of task. Broadcasts and their targets
// cannot be changed, because they share options and payload. A task with an encrypted payload
// cannot move.
func allowsChange(t *Task, c *fsmpb.Change) bool {
	return t.Broadcast() == nil && t.Target() == nil && !(changesQueue(t, c) && t.ContentType == SealedType)
}

// startsTooLate reports whether c, which may be nil, postpones a task to its expiry or beyond. An expiry
// of 0 means never.
func (m *Machine) startsTooLate(c *fsmpb.Change, expiry int64) bool {
	if c == nil || expiry == 0 || !m.atLevel(feature.KeptTimes) {
		return false
	}
	return m.startTimeOf(c) >= max(expiry, m.now+1)
}

// startTimeOf returns the start time that c sets, or else the current time.
func (m *Machine) startTimeOf(c *fsmpb.Change) int64 {
	return cmp.Or(c.RunAt, base.AddTime(m.now, max(c.GetDelay(), 0)))
}

// resolveKeepStartOption implements the option c.KeepStart, with which a retried task keeps its
// original start time. It returns a copy of c with that start time if t has never started and is
// not due yet. It returns c itself in all other cases, and if c sets a start time of its own. From
// feature level 8 on, retryTask keeps the start time without the option.
func (m *Machine) resolveKeepStartOption(c *fsmpb.Change, t *Task) *fsmpb.Change {
	if !c.KeepStart || changesStart(c) || t.Attempts > 0 || t.EligibleAt <= m.now {
		return c
	}
	resolved := proto.CloneOf(c)
	resolved.RunAt = t.EligibleAt
	return resolved
}

func changesStart(c *fsmpb.Change) bool { return c.Delay != nil || c.RunAt != 0 }

func changesQueue(t *Task, c *fsmpb.Change) bool {
	return c.Queue != nil && queueName(*c.Queue) != t.Queue
}

// applyChange applies a change to a task, and stores the result. The task is usually waiting. It
// may also be a finished child task, which its workflow will retry when that workflow runs again.
// The start time of a finished task is not changed.
func (m *Machine) applyChange(old *Task, c *fsmpb.Change) {
	from := m.queueStates[old.Queue]
	q := from
	start := m.startTimeOf(c)
	if changesQueue(old, c) {
		q = m.ensureQueue(queueName(*c.Queue))
	}
	// The task's last attempt was lost with its session, and its worker could still complete it.
	// That must no longer be possible once the task is moved or delayed.
	if old.Redeemable && (q != from || start > m.now) {
		m.invalidateLostAttempt(from, old)
		old, _ = m.tasks.Get(old.ID)
	}
	t, o := new(*old), *old.Options
	o.Queue = q.rec.name
	if hasKey := t.RequestID != "" || (t.Extras != nil && t.Extras.UniqueKey != ""); q != from && hasKey && m.atLevel(feature.KeyScopes) {
		keepKeyScope(t, o.Queue)
	}
	o.Priority = firstSet(c.Priority, nil, o.Priority)
	o.Timeout = max(firstSet(c.Timeout, nil, o.Timeout), 1)
	if c.Timeout != nil {
		o.Defaults &^= UnsetTimeout
	}
	if c.MaxAttempts != nil {
		o.Defaults &^= UnsetMaxAttempts
	}
	if t.State.Terminal() && c.MaxAttempts != nil {
		t.Failures = min(t.Failures, max(*c.MaxAttempts, 1))
	}
	o.MaxAttempts = max(firstSet(c.MaxAttempts, nil, o.MaxAttempts), t.Failures+uint32(base.Bit(t.Unfinished())), 1)
	if c.Payload != nil {
		if m.atLevel(feature.Revisions) && changesInput(t, c) {
			t.EditExtras().Revision++
		}
		if m.atLevel(feature.RestartPayloads) && !t.Steps().Parked {
			setRestartInput(t, c)
		}
		if b := t.Blobs(); b.GetPayload() != c.PayloadBlob {
			t.EditExtras().Blobs = record.NewBlobs(c.PayloadBlob, b.GetResult(), b.GetAttachments())
		}
		t.Payload, o.HasBlobs = c.Payload, t.NeedsBlobs()
		o.ContentType = firstSet(c.ContentType, nil, o.ContentType)
		o.Program = c.Program
	}
	t.Options = q.internOptions(o)
	if t.Unfinished() {
		m.putTaskWithNewDefinition(old, t)
	} else {
		m.storeChangedFinishedTask(old, t)
	}
	starts := changesStart(c) && t.Unfinished()
	if starts {
		t = m.reschedule(q, t, start)
	}
	if q != from {
		m.editQueue(from).tasksMovedInMinusOut--
		m.editQueue(q).tasksMovedInMinusOut++
		m.updateIdle(from)
		m.updateIdle(q)
		if t.ConcurrencyKey() != "" && t.Unfinished() {
			m.updateOrderingExemptionInSubtree(t)
			m.maybeBeginDeadlockCheck(t)
		}
	}
	set := base.Bit(q != from) | base.Bit(c.Priority != nil)<<1 | base.Bit(c.Timeout != nil)<<2 | base.Bit(c.MaxAttempts != nil)<<3 |
		base.Bit(starts)<<4 | base.Bit(c.Payload != nil)<<5
	m.emit(Event{Kind: TaskUpdated, Task: t, Changed: Changed(set), Name: from.rec.name})
}

// keepKeyScope lets t keep the scope of its unique key and request id, before it moves to another queue. t
// must be a modifiable copy of the stored task.
func keepKeyScope(t *Task, destination string) {
	keyQueue := t.KeyScope().Queue
	if keyQueue == destination {
		keyQueue = ""
	}
	t.EditExtras().KeyQueue = keyQueue
}

// storeChangedFinishedTask stores t in place of old, a finished task whose queue, options or
// payload have changed. Besides the usual indexes, it updates those of retention and of dead tasks.
func (m *Machine) storeChangedFinishedTask(old, t *Task) {
	from, q := m.queueStates[old.Queue], m.queueStates[t.Queue]
	m.removeRetained(from, m.recordClassOf(old), old)
	m.putTaskWithNewDefinition(old, t)
	m.addRetained(q, m.recordClassOf(t), t)
	m.indexDeadTask(old, t)
	m.retention.indexQueue(from)
	m.retention.indexQueue(q)
}

// changesInput reports whether c gives t's handler another payload.
func changesInput(t *Task, c *fsmpb.Change) bool {
	input, _ := t.Input()
	return c.Payload != nil && (!bytes.Equal(input, c.Payload) || t.InputBlob() != c.PayloadBlob)
}
