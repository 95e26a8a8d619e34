package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
	"github.com/taskraft/taskraft/fsm/rights"
)

// signal applies a Signal command. It records the signal whether or not the task already waits for
// it. isWithStart is true for signal-with-start.
func (m *Machine) signal(c *fsmpb.Signal, isWithStart bool) Result {
	if !m.atLevel(feature.Workflows) {
		return m.signalBelowLevel4(c)
	}
	if r := m.findSignalIdempotencyRecord(c); r != nil && m.tasks.Head(r.task) == nil {
		return m.duplicateSignalResult(r)
	}
	id, isAmbiguous := m.signalRecipient(c, m.signalPermissionChecker(c))
	if isAmbiguous {
		return Result{Outcome: KeyAmbiguous}
	}
	return m.signalTask(id, c, isWithStart)
}

func (m *Machine) signalTask(id uint64, c *fsmpb.Signal, isWithStart bool) Result {
	t, o := m.findTask(id)
	switch {
	case t == nil:
		return Result{Outcome: o}
	case !m.signalPermissionChecker(c)(t):
		return Result{Outcome: NotPermitted}
	case hasSignal(t.Steps(), c.GetName(), c.GetRequestId()):
		o = Duplicate
	case IsDeadKeyHolder(t) && c.GetUniqueKey() != "":
		o = KeyHolderDead
	case t.State.Terminal(), t.Cancelling():
		o = AlreadyTerminal
	case c.GetName() == record.CancellationKey.Name && m.atLevel(feature.Compensations):
		o = Conflict
	// A broadcast has no handler. Only the tasks that it creates for each worker have one.
	case t.Broadcast() != nil:
		o = NoHandler
	default:
		o = m.recordSignal(t, c, isWithStart)
	}
	return Result{Outcome: o, IDs: []uint64{id}}
}

// findRecipientByKey returns the id of the task that should receive a signal that is addressed to a
// unique key. That is usually the task that holds the key, with these exceptions:
//   - A repeated signal goes to the task that has already received it.
//   - If an earlier task with the key waits for this signal, that task gets it, because the holder
//     cannot start before it has finished.
//   - If the key has no holder, the recipient is the last task that released the key by starting.
//
// key must match only one scope.
func (m *Machine) findRecipientByKey(c *fsmpb.Signal, key KeyQuery, permitted func(*Task) bool) uint64 {
	holder, _ := m.Task(m.TaskOfUniqueKey(key))
	var older []uint64
	if holder != nil {
		for _, p := range holder.Extras.After {
			older = append(older, p.Task)
		}
	}
	for id := range m.uniqueKeys.formerHolderIDsByKey[key.Key].From(0) {
		if !m.searchIndex.HasFinished(id) {
			older = append(older, id)
		}
	}
	slices.Sort(older)
	var waiting, last uint64
	for _, id := range older {
		switch t := m.tasks.Head(id); {
		case t == nil || (!t.IsReplaced() && !(t.Unfinished() && isOlderVersion(t))) || !key.Matches(t) || !permitted(t):
		case hasSignal(t.Steps(), c.GetName(), c.GetRequestId()):
			return id
		case waiting == 0 && m.waitsForSignal(t, c.GetName()):
			waiting = id
		case !t.IsReplaced():
			last = id
		}
	}
	if holder != nil && (waiting == 0 || hasSignal(holder.Steps(), c.GetName(), c.GetRequestId())) {
		return holder.ID
	}
	return cmp.Or(waiting, last)
}

// KeyOfSignal returns the query for the unique key that a signal is addressed to.
func KeyOfSignal(c *fsmpb.Signal) KeyQuery {
	return KeyQuery{Key: c.GetUniqueKey(), Queue: c.GetQueue(), Kind: c.GetKind(), HasKind: c.Kind != nil}
}

// signalRecipient returns the id of the task that a signal is addressed to. The id is 0 if its unique
// key has no task, or if permitted tasks of several scopes have the key.
func (m *Machine) signalRecipient(c *fsmpb.Signal, permitted func(*Task) bool) (id uint64, isAmbiguous bool) {
	if c.GetUniqueKey() == "" {
		return c.GetTask(), false
	}
	key := m.Scoped(KeyOfSignal(c))
	if r := m.findSignalIdempotencyRecord(c); r != nil && !base.Mutated("W7") {
		return r.task, false
	}
	if _, hasScope := key.Scope(); !hasScope && m.atLevel(feature.KeyScopes) {
		scopes := m.ScopesInUse(key, permitted)
		if len(scopes) > 1 {
			return 0, true
		}
		// Without a permitted task, take any other, so that the caller learns which role it lacks.
		if len(scopes) == 0 {
			scopes = m.ScopesInUse(key, func(*Task) bool { return true })
		}
		if len(scopes) == 0 {
			return 0, false
		}
		key = scopes[0]
	}
	if !m.atLevel(feature.VersionSignals) || base.Mutated("W7") {
		return m.TaskOfUniqueKey(key), false
	}
	return m.findRecipientByKey(c, key, permitted), false
}

// IsAwaited reports whether the recipient of a signal currently waits for it.
func (m *Machine) IsAwaited(c *fsmpb.Signal) bool {
	id, _ := m.signalRecipient(c, func(*Task) bool { return true })
	t := m.tasks.Head(id)
	return t != nil && m.waitsForSignal(t, c.GetName())
}

func (m *Machine) waitsForSignal(t *Task, name string) bool {
	return !t.Cancelling() && slices.ContainsFunc(t.Steps().Waits, func(w *Wait) bool {
		return w.Kind == StepSignal && w.Name == name && (w.Until == 0 || w.Until > m.now)
	})
}

// callerMaySignal reports whether the command's caller may signal a task.
func (m *Machine) callerMaySignal(t *Task) bool {
	return m.callerMay(rights.Signal, t.Queue) ||
		(m.callerMayOperate(t) && !m.requiresSignalRole(t.Queue))
}

func (m *Machine) requiresSignalRole(queue string) bool {
	q := m.queueStates[queue]
	return q != nil && q.rec.settings.GetRequireSignalRole()
}

// hasSignal reports whether a history has received a signal with this name and request id. It is
// false for an empty request id.
func hasSignal(s *Steps, name, requestID string) bool {
	return requestID != "" && slices.ContainsFunc(s.Done, func(d Step) bool {
		if d.Kind == StepRestart {
			return strings.Contains(d.RequestID, signalDigest(name, requestID))
		}
		return d.RequestID == requestID && d.Name == name
	})
}

const (
	// maxSignalDigests is the number of received signals that a workflow still recognizes as
	// duplicates after it has restarted and dropped its steps. It keeps a digest of each of the
	// newest ones.
	maxSignalDigests  = 1000
	signalDigestBytes = 24
)

// signalDigest returns a digest of a signal's name and request id. When a workflow restarts itself
// and drops its steps, it keeps these digests in order to recognize repeated signals.
func signalDigest(name, requestID string) string {
	sum := sha256.Sum256([]byte(name + "\x00" + requestID))
	return hex.EncodeToString(sum[:signalDigestBytes/2])
}

// signalStep returns the step of a signal, without its index. sender may be nil.
func signalStep(c *fsmpb.Signal, sender *Token) Step {
	step := Step{Kind: StepSignal, Name: c.GetName(), Result: c.GetPayload(), ContentType: c.GetContentType(), RequestID: c.GetRequestId()}
	if sender != nil {
		step.Sender = sender.Name
	}
	return step
}

func (m *Machine) recordSignal(old *Task, c *fsmpb.Signal, isWithStart bool) Outcome {
	s, step := old.Steps(), signalStep(c, m.caller)
	step.PassesOn = isWithStart && m.mayPassOn(c)
	step.Index = nextSignalIndex(s, step.Name, m.now)
	w, q := s.FindWait(step.StepKey), m.queueStates[old.Queue]
	switch limit := q.rec.settings.MaxBytes; {
	// An awaited signal is accepted even beyond the queue's max_bytes. The workflows of a full
	// queue need their signals in order to finish and free space.
	case w != nil && m.canAddAwaitedSignal(s, step.Size()):
	case w != nil, !m.canAddEarlySignal(s, step.Size()):
		return StepsFull
	case limit != nil && uint64(q.liveBytes-q.broadcastTargetBacklog.bytes)+uint64(step.Size()) > *limit:
		return QueueFull
	}
	m.storeSignalIdempotencyKey(old, c)
	m.deliverSignal(old, step)
	return Accepted
}

func (m *Machine) deliverSignal(old *Task, step Step) {
	t, s := m.copyTaskForExternalStep(old)
	m.recordExternalStep(s, step, s.FindWait(step.StepKey))
	m.storeAndWakeIfNeeded(old, t)
	m.emit(Event{Kind: StepRecorded, Task: t, Name: step.Name})
}

// nextSignalIndex returns the index for a new signal with this name. The signals of each name are
// numbered from 0. The result is the lowest index that no signal has taken, and for which no wait
// has timed out by now.
func nextSignalIndex(s *Steps, name string, now int64) (next uint32) {
	for i := len(s.Done) - 1; i >= 0 && next == 0; i-- {
		// Find the latest signal with this name. No index below its own can be free, because all of
		// them were already taken when it arrived.
		if d := &s.Done[i]; d.IsSignal() && d.Name == name {
			next = d.Index + 1
		}
	}
	for ; ; next++ {
		key := StepKey{Kind: StepSignal, Index: next, Name: name}
		if w := s.FindWait(key); (w == nil || w.Until == 0 || w.Until > now) && s.Find(key) == nil {
			return next
		}
	}
}

// renumberSignals closes the gaps between the indexes of signals, after some were dropped.
func renumberSignals(done []Step) {
	next := make(map[string]uint32)
	for i := range done {
		if d := &done[i]; d.Kind == StepSignal {
			d.Index = next[d.Name]
			next[d.Name]++
		}
	}
}
