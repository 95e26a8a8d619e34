package model

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// signal delivers a signal to a task that waits for it, or may do so later. From feature level 4
// on, the signals of each name are numbered, and the state machine checks the sender's permission.
// withStart is set for signal-with-start.
func (m *Machine) signal(c *fsmpb.Signal, withStart bool) Result {
	id := c.GetTask()
	keys := m.addressedKeys(c)
	earlierAsk := m.earlierAsk(c)
	switch {
	case earlierAsk != nil:
		id = earlierAsk.task
	case len(keys) > 1:
		return Result{Outcome: "KEY_AMBIGUOUS"}
	case len(keys) == 1 && m.signalRecipient(c, keys[0]) != nil:
		id = m.signalRecipient(c, keys[0]).ID
	}
	t := m.ensureTaskRecord(id)
	if t == nil && earlierAsk != nil {
		if m.caller.number() != earlierAsk.creator && !m.caller.hasRole("read", earlierAsk.queue) {
			return Result{Outcome: "NOT_PERMITTED"}
		}
		return Result{Outcome: "DUPLICATE", IDs: []uint64{id}}
	}
	if t == nil {
		return Result{Outcome: m.missingTaskOutcome(id)}
	}
	var r Result
	s := step{kind: stepKindSignal, name: c.GetName(), result: string(c.GetPayload()), requestID: c.GetRequestId()}
	s.passesOn = withStart && m.level >= 8 && !c.GetAsk()
	if m.level >= 4 {
		if !m.maySend(t, c) {
			return Result{Outcome: "NOT_PERMITTED"}
		}
		r.IDs = []uint64{id}
		if m.caller != nil {
			s.sender = m.caller.spec.GetName()
		}
	}
	switch {
	case t.hasReceived(c):
		r.Outcome = "DUPLICATE"
	case t.isUnresolved() && c.GetUniqueKey() != "":
		r.Outcome = "KEY_HOLDER_DEAD"
	case t.Terminal(), t.isCancelling():
		r.Outcome = "ALREADY_TERMINAL"
	case t.broadcast != nil:
		r.Outcome = "NO_HANDLER"
	case m.level >= 4 && !m.awaitsSignal(t, s.name) && m.chargeLoad(make(queueLoads), t.Queue, queueLoad{0, s.size()}) != "":
		r.Outcome = "QUEUE_FULL"
	default:
		before := m.fireTimersBeforeStep(t)
		for m.level >= 4 && t.findStep(s.stepKey) != nil {
			s.index++
		}
		r.Outcome = m.admitStep(t, s)
		if r.Outcome == "ACCEPTED" {
			m.deliver(t, s)
			m.wakeIfNeeded(t, before)
			m.rememberAsk(c, t)
		}
	}
	return r
}

// maySend reports whether the caller may signal a task. If the caller also waits for an answer to
// the signal (an ask), it needs permission to read the task too.
func (m *Machine) maySend(t *Task, c *fsmpb.Signal) bool {
	if c.GetAsk() && m.caller.number() != t.Maker && !m.caller.hasRole("read", t.Queue) {
		return false
	}
	byDefault := m.caller.number() == t.Maker || m.caller.hasRole("operate", t.Queue)
	return m.caller.hasRole("signal", t.Queue) || (byDefault && !m.queues[t.Queue].settings.GetRequireSignalRole())
}

func (t *Task) hasReceived(c *fsmpb.Signal) bool {
	return c.GetRequestId() != "" && (slices.Contains(t.received, [2]string{c.GetName(), c.GetRequestId()}) ||
		slices.ContainsFunc(t.steps, func(o step) bool { return o.name == c.GetName() && o.requestID == c.GetRequestId() }))
}

func (w *wait) hasTimedOut(now int64) bool { return w.until != 0 && w.until <= now }

// awaitsSignal reports whether a task is waiting for the next signal with the given name.
func (m *Machine) awaitsSignal(t *Task, name string) bool {
	for l := (stepKey{kind: stepKindSignal, name: name}); ; l.index++ {
		if w := t.findWait(l); t.findStep(l) == nil && (w == nil || !w.hasTimedOut(m.now)) {
			return w != nil
		}
	}
}

// addressedKeys returns the unique keys, with their queues and kinds, that a signal can mean. If the signal
// leaves these open, they are those of the tasks that hold the key or are unfinished, and that the caller
// may signal. If there is no such task, one of the others stands in, so that the signal is rejected.
func (m *Machine) addressedKeys(c *fsmpb.Signal) (keys []scopedKey) {
	switch {
	case c.GetUniqueKey() == "":
		return nil
	case m.level < 8 || (c.GetQueue() != "" && c.Kind != nil):
		return []scopedKey{m.scopeKey(c.GetUniqueKey(), c.GetQueue(), c.GetKind())}
	}
	candidates := m.all.sorted(func(t *Task) bool {
		isInScope := (c.GetQueue() == "" || c.GetQueue() == t.KeyQueue) && (c.Kind == nil || c.GetKind() == t.Kind)
		return t.Unique == c.GetUniqueKey() && isInScope && (t.holdsKey() || !t.Terminal())
	}, byID)
	for _, t := range candidates {
		if m.maySend(t, c) && !slices.Contains(keys, m.taskKey(t)) {
			keys = append(keys, m.taskKey(t))
		}
	}
	if i := slices.IndexFunc(candidates, (*Task).holdsKey); len(keys) == 0 && i >= 0 {
		return []scopedKey{m.taskKey(candidates[i])}
	}
	return keys
}

// signalRecipient returns the task that receives a signal sent by unique key. Several tasks can
// have that key after debounced submits. From feature level 5 on, the recipient is the one that has
// already received this signal, or else the oldest that waits for it, or else the newest.
func (m *Machine) signalRecipient(c *fsmpb.Signal, key scopedKey) *Task {
	holder := m.uniqueKeyHolder(key)
	if m.level < 5 {
		return holder
	}
	versions := m.all.sorted(func(t *Task) bool {
		started := t != holder && !t.Terminal() && t.broadcast == nil && t.Batch == 0
		return m.taskKey(t) == key && (t.ReplacedBy != 0 || started) && m.maySend(t, c) && (!t.Terminal() || (holder != nil && slices.Contains(holder.parents, t.ID)))
	}, byID)
	for _, t := range append(versions, holder) {
		if t != nil && t.hasReceived(c) {
			return t
		}
	}
	for _, t := range versions {
		if !t.isCancelling() && slices.ContainsFunc(t.waits, func(w *wait) bool { return w.kind == stepKindSignal && w.name == c.GetName() && !w.hasTimedOut(m.now) }) {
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

// signalOrStart sends a signal by unique key. If no task has the key, it first submits one. From feature
// level 8 on, the signal's request id outlasts the task, as if it were that of an ask.
func (m *Machine) signalOrStart(c *fsmpb.Signal, s *fsmpb.TaskSpec) Result {
	isRemembered := m.level >= 8 && !c.GetAsk()
	asAsk := &fsmpb.Signal{Ask: isRemembered, UniqueKey: c.GetUniqueKey(), Queue: c.GetQueue(), Kind: c.Kind, Name: c.GetName(), RequestId: c.GetRequestId()}
	if earlier := m.earlierAsk(asAsk); earlier != nil {
		return Result{Outcome: "DUPLICATE", IDs: []uint64{earlier.task}}
	}
	r := m.signalHolderOrStart(c, s)
	if r.Outcome == "ACCEPTED" && m.tasks[r.IDs[0]].Unique == c.GetUniqueKey() {
		m.rememberAsk(asAsk, m.tasks[r.IDs[0]])
	}
	return r
}

// rememberAsk stores the idempotency key of an ask that t has received.
func (m *Machine) rememberAsk(c *fsmpb.Signal, t *Task) {
	if key := m.scopeKey(askKey(c), t.KeyQueue, t.Kind); key.text != "" && m.findRequest(key) == nil {
		m.requests[key] = &requestRecord{task: t.ID, created: m.now, creator: m.caller.number(), detached: true, queue: cmp.Or(key.queue, t.Queue)}
	}
}

func (m *Machine) signalHolderOrStart(c *fsmpb.Signal, s *fsmpb.TaskSpec) Result {
	keys := m.addressedKeys(c)
	if len(keys) > 1 || (len(keys) == 1 && m.signalRecipient(c, keys[0]) != nil) || m.earlierAsk(c) != nil {
		r := m.signal(c, true)
		if r.Outcome == "ACCEPTED" && m.level >= 8 && s.GetUniqueUntilResolved() {
			t := m.tasks[r.IDs[0]]
			t.UntilResolved = t.UntilResolved || (t.holdsKey() && !t.UntilStart)
		}
		return r
	}
	if q := m.queues[s.GetQueue()]; q != nil && q.settings.GetRequireSignalRole() && !m.caller.hasRole("signal", s.GetQueue()) {
		return Result{Outcome: "NOT_PERMITTED"}
	}
	size := specLoad(s).bytes + len(c.GetName()) + len(c.GetPayload()) + len(c.GetRequestId())
	if m.caller != nil {
		size += len(m.caller.spec.GetName())
	}
	if full := m.chargeLoad(make(queueLoads), s.GetQueue(), queueLoad{1, size}); full != "" {
		return Result{Outcome: full, Outcomes: []string{full}, IDs: []uint64{0}}
	}
	r := m.submit(&fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{s}})
	if r.Outcome == "ACCEPTED" {
		r.Outcome = m.signal(c, true).Outcome
	}
	return r
}

// markUnreadSignals is called when a handler completes, and marks the signals that it has not read.
// A handler can ask not to succeed while a signal with a certain name is unread. If there is such a
// signal, markUnreadSignals changes nothing and returns false (S46).
func (t *Task) markUnreadSignals(read []*fsmpb.ReceivedSignals) (succeeds bool) {
	steps := slices.Clone(t.steps)
	for i, s := range steps {
		if s.kind != stepKindSignal || s.error != "" {
			continue
		}
		steps[i].unread = s.fenceAtArrival >= t.Fence
		for _, r := range read {
			if r.GetName() != s.name {
				continue
			}
			steps[i].unread = s.index >= r.GetCount()
			if steps[i].unread && r.GetNonePending() {
				return false
			}
		}
	}
	t.steps = steps
	return true
}

// sendCancelSignal asks a started child task to stop by sending it a signal, instead of cancelling
// it. The parent must have named that signal, and be permitted to send it. The child gets the
// signal only once, unless it is retried. sendCancelSignal returns false if the child must be
// cancelled after all.
func (m *Machine) sendCancelSignal(t *Task) bool {
	started := t.Attempts > 0 || t.isWorkflow()
	s, from := step{kind: stepKindSignal, name: t.cancelSignal, requestID: fmt.Sprint("cancellation ", t.Generation)}, m.tokenByNumber(t.Maker)
	if t.cancelSignal == "" || !started {
		return false
	}
	revoked := t.Maker != 0 && from == nil
	guarded := m.queues[t.Queue].settings.GetRequireSignalRole()
	if (revoked && m.level < 6) || (guarded && (revoked || !from.hasRole("signal", t.Queue))) {
		if m.level >= 6 {
			t.Error = "cancelled without its cancel signal: its queue requires the role signal, and the token that called it is revoked or lacks that role"
		}
		return false
	}
	if from != nil {
		s.sender = from.spec.GetName()
	}
	if !t.hasReceived(&fsmpb.Signal{Name: s.name, RequestId: s.requestID}) {
		before := m.fireTimersBeforeStep(t)
		for t.findStep(s.stepKey) != nil {
			s.index++
		}
		m.deliver(t, s)
		m.wakeIfNeeded(t, before)
	}
	m.updateNestingRecursively(t)
	return true
}
