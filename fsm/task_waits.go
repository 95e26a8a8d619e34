package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A handler may wait for timers, signals and child tasks. A wait is open from when an attempt
// starts it until its step arrives, regardless of the task's state in between. A task that has
// nothing else to do is parked: it holds no slot until one of its waits finishes.

const (
	// manyChildTasksThreshold is a number of child tasks that a workflow still waits for. Up to this
	// number, the workflow wakes as soon as one child succeeds. With more children each replay is
	// long, and a replay for each child would take quadratic time.
	manyChildTasksThreshold = 64
	// wakeDelayPerStep lets a workflow with many unfinished children (more than
	// manyChildTasksThreshold) collect several results before it wakes. After a child succeeds, the
	// workflow wakes with a delay. The delay is this duration for each step and each wait that
	// would have to be sent to the worker.
	wakeDelayPerStep = Millisecond / 10
)

// recordExternalStep records a step that comes from outside the handler, and closes the wait w for it. w
// may be nil.
func (m *Machine) recordExternalStep(s *Steps, step Step, w *Wait) {
	step.At = m.now
	if w != nil {
		s.RemoveWait(w)
	}
	if m.atLevel(feature.Workflows) {
		step.LastFence, step.Ends = m.lastFence, w
	}
	s.Add(step)
}

// fireDueTimers records a step for each timer in s that is due, in time order. Ticks fire timers
// only for suspended workflows. It must therefore be called before a signal or a child's outcome is
// recorded, which would otherwise overtake the due timers in the history.
func (m *Machine) fireDueTimers(s *Steps) {
	for w := s.NextTimer(); w != nil && w.Until <= m.now; w = s.NextTimer() {
		step := Step{StepKey: w.StepKey}
		if w.Kind == StepSignal {
			step.Error = ErrorNotInTime
		}
		m.recordExternalStep(s, step, w)
	}
}

// copyTaskForExternalStep returns a copy of a task and its writable steps, to which recordExternalStep can add a
// signal or a child's outcome. It first records the timers that are due.
func (m *Machine) copyTaskForExternalStep(old *Task) (*Task, *Steps) {
	t := *old
	s := t.EditSteps()
	if m.atLevel(feature.Workflows) {
		m.fireDueTimers(s)
	}
	return &t, s
}

// storeAndWakeIfNeeded stores t, a copy of old to which fired timers, signals or child outcomes
// were added. It wakes the task if it is suspended and its handler has to run.
func (m *Machine) storeAndWakeIfNeeded(old, t *Task) {
	q, s := m.queueStates[t.Queue], t.Steps()
	q.updateRequiredWorkerFeatures(t)
	if s.Parked && (m.shouldWake(t, s.Done[len(old.Steps().Done):]) || m.fireReplayTimerIfDue(t)) {
		m.wakeOrReserveForSession(q, old, t)
		return
	}
	m.put(q, old, t)
}

// shouldWake reports whether a suspended handler has to run now, given the steps that have just
// arrived: fired timers, signals and outcomes of child tasks. If the handler only has to run soon,
// shouldWake sets WakeAt in t's steps.
func (m *Machine) shouldWake(t *Task, arrivals []Step) bool {
	s := t.Steps()
	if awaitsCancelledChildren(t) {
		return false
	}
	if (len(s.Waits)+len(s.Calls) == 0 && t.Deferral() == nil) || (s.WakeAt != 0 && s.WakeAt <= m.now) {
		return true
	}
	// openGroup avoids repeated searches. It names a group in which the workflow still waits for a
	// child task.
	openGroup := ""
	for i := range arrivals {
		switch step, w := &arrivals[i], arrivals[i].Ends; {
		case w == nil || step.Fence != 0:
		case w.Group != "":
			if w.Group != openGroup && !slices.ContainsFunc(s.Calls, func(c *Wait) bool { return c.Group == w.Group }) {
				return true
			}
			openGroup = w.Group
		case w.Kind == StepCall && step.Error == "" && len(s.Calls) > manyChildTasksThreshold:
			stepsToSend := s.Len()
			if t.KeptAttempt() != nil {
				stepsToSend = len(s.Calls)
			}
			if !s.Handler.Reserved && (s.WakeAt == 0 || t.KeptAttempt() != nil) {
				s.WakeAt = base.Earliest(s.WakeAt, base.AddTime(m.now, wakeDelayPerStep*int64(stepsToSend)))
			}
		default:
			return true
		}
	}
	return false
}

// fireTimersAndWake processes the timers of a parked task that is due, and wakes the task if needed.
func (m *Machine) fireTimersAndWake(old *Task) {
	t := *old
	m.fireDueTimers(t.EditSteps())
	endCapacityBackoffIfDue(&t, m.now)
	m.storeAndWakeIfNeeded(old, &t)
}

// selectUnstartedWaits returns those of the requested waits (for timers, signals and child tasks)
// that are valid and have not been started yet. arrived reports whether any requested wait has
// already finished, so that its outcome is in the history.
func selectUnstartedWaits(s *Steps, start []*fsmpb.Park) (fresh []*fsmpb.Park, arrived bool) {
	const unknown, open, done = 0, 1, 2
	state := make(map[StepKey]uint8, len(start))
	for _, p := range start {
		state[waitKey(p)] = unknown
	}
	mark := func(key StepKey, as uint8) {
		if _, wanted := state[key]; wanted {
			state[key] = as
		}
	}
	for w := range s.Open() {
		mark(w.StepKey, open)
	}
	if len(start) > manyChildTasksThreshold {
		for i := range s.Done {
			mark(s.Done[i].StepKey, done)
		}
	} else {
		for _, p := range start {
			if d := s.Find(waitKey(p)); d != nil {
				mark(d.StepKey, done)
			}
		}
	}
	for _, p := range start {
		switch key := waitKey(p); {
		case state[key] == done:
			arrived = true
		case state[key] == unknown && canBeAwaited(p):
			state[key] = open
			fresh = append(fresh, p)
		}
	}
	return fresh, arrived
}

func canBeAwaited(p *fsmpb.Park) bool {
	switch StepKind(p.GetKind()) {
	case StepSleep, StepSignal, StepBackoff:
		return p.GetCall() == nil
	case StepCall:
		return p.GetCall() != nil
	}
	return false
}

func waitKey(p *fsmpb.Park) StepKey {
	return StepKey{Kind: StepKind(p.GetKind()), Index: p.GetIndex(), Name: p.GetName()}
}

// startWaits adds new waits for the attempt with this fence. It allocates the ids of child tasks,
// which createChildTasks creates after t is stored. t must be a copy of the stored task, with its own
// copy of the steps.
func (m *Machine) startWaits(t *Task, fence uint64, fresh []*fsmpb.Park, callsStart record.StartPoint) []*Wait {
	waits := make([]*Wait, len(fresh))
	for i, p := range fresh {
		w := &Wait{StepKey: waitKey(p), Since: m.now, InputDigest: p.GetInputDigest()}
		switch {
		case p.GetCall() != nil:
			m.lastTaskID++
			w.Task = m.lastTaskID
		case p.GetPatience() > 0 || w.Kind != StepSignal:
			w.Until = base.AddTime(m.now, max(p.GetPatience(), 0))
		}
		w.Fence, t.Failures = fence, 0
		if w.Task != 0 {
			w.Fence, w.Since = callsStart.Fence, callsStart.At
		}
		if w.Task != 0 && p.GetGroup() != "" {
			w.Group, w.Limit = p.GetGroup(), p.GetLimit()
		}
		waits[i] = w
	}
	if m.atLevel(feature.Cascades) {
		inheritGroupLimitAndStart(t.Steps(), waits, t.Deferral() != nil)
	}
	unifyChildConcurrencyLimits(t.Steps().Calls, waits)
	t.Steps().AddWaits(waits)
	return waits
}

// startWaitsWhileRunning starts the timers, signal waits and child tasks that a workflow requests
// without suspending. Its attempt keeps running.
func (m *Machine) startWaitsWhileRunning(old *Task, c *fsmpb.StepDone) Outcome {
	q, t := m.queueStates[old.Queue], *old
	fresh, _ := selectUnstartedWaits(old.Steps(), m.updateSagaState(q, &t, c.GetStart(), nil))
	if !m.canAddWaits(old.Steps(), fresh) {
		return StepsFull
	}
	if !m.blobs.attemptOwnsChildBlobs(old, fresh) {
		return NoBlob
	}
	start := m.startPointForChildren(old, fresh, c.GetDeferral())
	fresh, deferred := m.admitChildTasks(&t, fresh, c.GetDeferral(), start)
	if len(fresh) == 0 && !deferred && t.Saga == old.Saga {
		return Duplicate
	}
	t.EditSteps()
	waits := m.startWaits(&t, old.Fence, fresh, start)
	m.put(q, old, &t)
	m.createChildTasks(q, &t, waits, fresh)
	if deferred {
		return Deferred
	}
	return Accepted
}

// parkAttempt finishes an attempt whose handler is waiting, which does not count as a failure. If
// an awaited step has already arrived, the task is ready again immediately.
func (m *Machine) parkAttempt(q *queueState, old *Task, digest uint64, c *fsmpb.Suspend) {
	if !m.blobs.attemptOwnsChildBlobs(old, c.GetStart()) {
		if fresh, _ := selectUnstartedWaits(old.Steps(), c.GetStart()); !m.blobs.attemptOwnsChildBlobs(old, fresh) {
			m.failForUnownedBlob(old, digest)
			return
		}
	}
	t := *old
	s := t.EditSteps()
	// Cancellations are applied first, so that a wait that the command both cancels and starts gets
	// a new timer.
	starts := m.updateSagaState(q, &t, c.GetStart(), c.GetCancel())
	cancels, hasSparedChild := m.spareChildren(&t, c.GetCancel())
	m.cancelWaits(s, old.Fence, cancels)
	fresh, arrived := selectUnstartedWaits(s, starts)
	if !m.canAddWaits(s, fresh) {
		m.failForFullHistory(q, old, digest)
		return
	}
	start := m.startPointForChildren(old, fresh, c.GetDeferral())
	fresh, deferred := m.admitChildTasks(&t, fresh, c.GetDeferral(), start)
	resumeRequested := m.suspendHandler(old, s, c)
	arrived = arrived || (deferred && shouldRerunWorkflowImmediately(old, s))
	t.EndAttempt(EndedAttempt{Cause: CauseParked, Verb: VerbFail, Digest: digest, At: m.now})
	t.SetResult(&record.NoResultFields, "")
	waits := m.startWaits(&t, old.Fence, fresh, start)
	if !deferred {
		t.ClearDeferral()
		// Some child tasks were postponed because their queue is full. If waiting for capacity
		// risks a deadlock, the workflow may exceed the queue's limit, so it continues immediately.
	} else if m.isExemptFromCapacityWait(&t) {
		arrived = true
	}
	if len(fresh) > 0 {
		t.Crashes, t.SoloCrashes = 0, 0
	}
	q.clearCutOffAtSuspension(&t)
	m.fireDueTimers(s)
	q.updateRequiredWorkerFeatures(&t)
	arrived = arrived || m.shouldWake(&t, s.AddedSince(old.Fence))
	if resumeRequested && !arrived {
		m.moveToBackOfQueue(&t)
	}
	if hasSparedChild {
		s.Handler = record.HandlerState{} // a kept handler takes the child for cancelled
	}
	if grace := m.graceOfStoppingChildren(&t, old.Fence); grace > 0 {
		s.WakeAt, s.Handler.ReplayAt = 0, 0
		m.requeueAfter(q, old, &t, grace, CauseParked)
	} else if hasSparedChild {
		s.WakeAt = 0
		m.suspendTask(q, old, &t)
	} else if (arrived || resumeRequested) && !m.reserveForHandlerSession(&t) {
		s.WakeAt = 0
		m.requeue(q, old, &t, CauseParked)
	} else {
		m.suspendTask(q, old, &t)
	}
	m.createChildTasks(q, &t, waits, fresh)
}

// failForFullHistory makes a task Dead because its history has no space for its new waits.
func (m *Machine) failForFullHistory(q *queueState, t *Task, digest uint64) {
	m.failAttempt(q, t, failureReport{verb: VerbFail, digest: digest, err: "it has recorded as many steps, or bytes of them, as a task may", isPermanent: true})
}

// cancelWaits removes the waits for timers, signals and child tasks that the attempt with this
// fencing token has cancelled. A cancelled child task is recorded as a failed step, so that no
// replay submits it again.
func (m *Machine) cancelWaits(s *Steps, fence uint64, cancel []*fsmpb.Park) {
	for _, p := range cancel {
		w := s.FindWait(waitKey(p))
		if w == nil {
			continue
		}
		s.RemoveWait(w)
		if w.Kind == StepCall {
			s.Add(Step{StepKey: w.StepKey, Error: Cancelled.String() + ": " + ReasonCaller, At: m.now, Fence: fence, Task: w.Task, Ends: w})
			m.enqueueChildCancellations([]*Wait{w})
			m.enqueueUnblockOfNextChild(s, w)
		}
	}
}
