package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// What a retry, a retry from a step and a restart mean for a workflow (docs/guides/workflows.md).

// deed is something that a handler has begun: a step, at a position, or a wait.
type deed struct {
	position int
	fence    uint64
	wait     *wait // nil: it is no wait, or one from before level 4 that has ended
}

func (t *Task) deedAt(i int) deed {
	if w := t.steps[i].wait; w != nil && w.fence != 0 {
		return deed{wait: w, fence: w.fence}
	}
	return deed{position: i, fence: t.steps[i].fence}
}

// beginning returns the position of the first try of the step at a position.
func (t *Task) beginning(i int) int {
	own := func(s step) bool { return s.kind == aStep || s.kind == aFailure || s.kind == aBackoff }
	if !own(t.steps[i]) {
		return i
	}
	return slices.IndexFunc(t.steps, func(s step) bool { return own(s) && s.name == t.steps[i].name })
}

// knew reports whether the handler knew of the step at a position when it did d.
func (t *Task) knew(d deed, i int) bool {
	s := t.steps[i]
	if s.newest != 0 {
		return d.fence > s.newest
	}
	if d.wait != nil {
		return d.wait.since >= s.at
	}
	return d.position > i
}

// handled reports whether the handler has begun a step or a call, or has answered, in the knowledge of a failure.
func (t *Task) handled(failure int) bool {
	for i, s := range t.steps {
		first := !slices.ContainsFunc(t.steps[:i], func(o step) bool { return o.name == s.name && (o.kind == aStep || o.kind == aFailure) })
		if (s.kind == aCall || s.kind == anAnswer || (s.kind == aStep || s.kind == aFailure) && first) && t.knew(t.deedAt(i), failure) {
			return true
		}
	}
	return slices.ContainsFunc(t.calls(), func(w *wait) bool { return t.knew(deed{wait: w, fence: w.fence}, failure) })
}

// wanted reports whether the workflow that has called t, if one has, waits for it or would after a retry.
func (m *Machine) wanted(t *Task) bool {
	if !t.child {
		return true
	}
	caller := cmp.Or(m.tasks[t.Follows], m.archive.callers[t.Follows])
	if caller == nil || caller.State == Succeeded {
		return false
	}
	waits := slices.ContainsFunc(caller.calls(), func(w *wait) bool { return w.task == t.ID })
	if !caller.Terminal() {
		return waits
	}
	for i, s := range caller.steps {
		waits = waits || s.task == t.ID && s.error != "" && s.fence == 0 && !caller.handled(i)
	}
	return waits && m.wanted(caller) && (caller.ReplacedBy == 0 || m.level < 5)
}

// stuckAt reports whether a step has only failed, and its last failure was not handled.
func (t *Task) stuckAt(name string) bool {
	for i, s := range slices.Backward(t.steps) {
		if s.name == name && (s.kind == aStep || s.kind == aFailure) {
			return s.kind == aFailure && !t.handled(i)
		}
	}
	return false
}

func (t *Task) hasStep(name string) bool {
	return slices.ContainsFunc(t.steps, func(s step) bool { return s.name == name && !s.isPublished() }) ||
		slices.ContainsFunc(t.waits, func(w *wait) bool { return w.name == name })
}

// goBack drops the steps of a name, and what the handler did in the knowledge of the first. What others
// have sent stays, unless it has that name, and then its answer goes too. No retry goes back beyond a restart.
func (t *Task) goBack(name string) {
	first := slices.IndexFunc(t.steps, func(s step) bool { return s.name == name && !s.isPublished() })
	var kept []step
	for i, s := range t.steps {
		asked := func(o step) bool { return o.kind == aSignal && o.name == name && o.request == s.request }
		if s.kind == anAnswer && s.name == name && slices.ContainsFunc(t.steps, asked) {
			continue
		}
		later := first >= 0 && s.kind != aRestart && t.knew(t.deedAt(t.beginning(i)), first)
		if later {
			s.skips = 0
		}
		if s.isPublished() || s.name != name && (!later || s.kind == aSignal && s.error == "") {
			kept = append(kept, s)
		}
	}
	t.waits = slices.DeleteFunc(slices.Clone(t.waits), func(w *wait) bool {
		return w.name == name || first >= 0 && t.knew(deed{wait: w, fence: w.fence}, first)
	})
	t.steps = kept
	t.round++
}

// retrySteps lets a retried task try again what has failed. From level 4 on that is only what its
// handler has not handled, and a call goes on with the same task (S25).
func (m *Machine) retrySteps(t *Task) {
	var kept []step
	waits := slices.Clone(t.waits)
	for i, s := range t.steps {
		called := m.tasks[s.task]
		switch {
		case m.level < 4 && s.error != "":
		case (s.kind == aFailure || s.kind == aBackoff) && t.stuckAt(s.name):
		case s.kind == aSignal && s.error != "" && !t.handled(i):
		case s.kind == aCall && s.error != "" && s.fence == 0 && called != nil && !t.handled(i):
			if s.wait == nil {
				s.wait = &wait{label: s.label, since: s.at, task: s.task}
			}
			waits = append(waits, s.wait)
		default:
			kept = append(kept, s)
		}
	}
	if t.steps, t.waits = numbered(kept), waits; len(waits) > 0 && m.level < 5 {
		m.later = append(m.later, chore{"resume", t.ID})
	}
	t.publishAgain(func(s step) bool { return s.fence != 0 || s.wait != nil })
	for _, w := range waits {
		t.adoptLimit(w)
	}
}

// numbered returns the steps with the signals of each name counted from 0.
func numbered(steps []step) []step {
	count := make(map[string]uint32)
	for i, s := range steps {
		if s.kind == aSignal {
			steps[i].index = count[s.name]
			count[s.name]++
		}
	}
	return steps
}

// resumeCalled looks at the tasks that a retried one has called: it takes their results, or retries
// them. For one that is still stopping, that happens when it has stopped.
func (m *Machine) resumeCalled(caller *Task) {
	m.touch(caller)
	before := m.catchUp(caller)
	var over, again []*wait
	for _, w := range caller.calls() {
		t := m.tasks[w.task]
		switch w.resume = t != nil && t.State == Stopping && t.Stop == "cancelled"; {
		case t != nil && !t.Terminal():
		case t == nil || t.State == Succeeded || m.retryOutcome(t) == "FORGOTTEN":
			over = append(over, w)
		default:
			again = append(again, w)
		}
	}
	for _, w := range over {
		m.answerCall(caller, w)
	}
	m.wakeFor(caller, before)
	for _, w := range again {
		t := m.tasks[w.task]
		if !caller.beyondLimit(w) {
			m.retryTask(t, false)
			continue
		}
		m.startGeneration(t)
		t.State, t.heldBack = Scheduled, true
	}
}

// restart lets a handler begin anew, at the end of its queue, with the signals that it has not received.
func (m *Machine) restart(t *Task, i *fsmpb.Failure) {
	c := i.GetRestart()
	steps := []step{{label: label{kind: aRestart}, result: string(c.GetPayload()), blob: c.GetPayloadBlob(), fence: t.Fence, at: m.now}}
	for _, s := range withoutReplaced(t.steps) {
		received := slices.ContainsFunc(c.GetReceived(), func(r *fsmpb.Amount) bool { return r.GetName() == s.name && uint64(s.index) < r.GetAmount() })
		pending := s.kind == aSignal && s.error == "" && !received
		s.wait = nil
		if s.isPublished() || pending {
			steps = append(steps, s)
		} else if s.request != "" && s.kind == aSignal {
			t.received = append(slices.Clip(t.received), [2]string{s.name, s.request})
		}
	}
	for _, w := range t.calls() {
		m.giveUp(w.task)
	}
	t.endAttempt(m.now, "parked", "fail", i.GetDigest())
	t.steps, t.waits, t.Result, t.ResultBlob, t.Error = numbered(steps), nil, nil, "", ""
	t.round++
	m.progress(t)
	m.wait(t, m.now)
}
