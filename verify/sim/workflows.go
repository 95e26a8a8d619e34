package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file simulates the workflows of feature level 4, and operators' actions on them. A handler
// has the steps e0, e1 and so on, each with a side effect. Between them it waits for several things
// concurrently.

const (
	maxEffects = 3  // the number of steps with a side effect in one handler
	maxHistory = 10 // with this many steps and waits, a handler only tries to finish
	maxDepth   = 2  // the maximum nesting of child tasks
)

// workPath identifies the work that a task does, even if another task takes it over. A child task
// has its path in its payload, unless a retry has replaced the payload. One retry can give the same
// payload to several tasks, so such a child is identified by its id.
func workPath(t *fsm.Task) string {
	if t.Extras != nil && t.Extras.Called && bytes.ContainsRune(t.Payload, '/') {
		return fmt.Sprintf("%s#%d", t.Payload, t.Steps().Round)
	}
	return fmt.Sprintf("%d#%d", t.ID, t.Steps().Round)
}

// runWorkflow simulates one attempt of a handler.
func (w *worker) runWorkflow(j *job, t *fsm.Task) {
	env, s := w.env, t.Steps()
	if s.Len() >= maxHistory {
		return
	}
	w.maybeSignalWithStart(t)
	if env.hasFeature(feature.Compensations) && env.chance(0.4) {
		w.openSaga(j)
	}
	if env.chance(0.6) {
		w.runNextEffect(j, t)
	}
	if env.hasFeature(feature.Values) && env.chance(0.4) {
		w.publish(j, t)
	}
	if env.chance(0.15) {
		w.checkpoint(j, &fsmpb.StepDone{Start: w.randomWaits(t), Deferral: env.maybeRateLimit()}, func() {})
	}
	switch {
	case j.verb != "complete":
	case env.chance(0.05) && s.Round < 2:
		j.verb = "park"
		j.suspension = &fsmpb.Failure{Restart: &fsmpb.Restart{Payload: []byte("again"), Received: []*fsmpb.Amount{{Name: "s0", Amount: 1}}}}
	case env.chance(0.5):
		suspend := &fsmpb.Suspend{Start: w.randomWaits(t), Deferral: env.maybeRateLimit()}
		for w := range s.Open() {
			if env.chance(0.2) {
				suspend.Cancel = append(suspend.Cancel, &fsmpb.Park{Kind: uint32(w.Kind), Name: w.Name, Index: w.Index})
			}
		}
		env.addSagaWait(suspend)
		if env.hasFeature(feature.HandlerReports) && env.chance(0.5) {
			suspend.Handler = w.suspendHandler(j)
		} else if env.hasFeature(feature.KeptHandlers) && env.chance(0.5) {
			suspend.Keep = 1 + env.rng.Int64N(3*second)
			if env.chance(0.3) {
				w.after(env.rng.Int64N(second), func() { w.checkpoint(j, &fsmpb.StepDone{Resume: true}, func() {}) })
			}
		}
		j.verb, j.suspension = "park", &fsmpb.Failure{Suspend: suspend}
	case env.chance(0.5) && slices.ContainsFunc(s.Done, func(d fsm.Step) bool { return d.Error != "" }):
		j.verb = "permanent"
	}
}

// suspendHandler returns a random state for a suspended handler. It also schedules reports about
// the handler, which may overtake the suspension.
func (w *worker) suspendHandler(j *job) *fsmpb.SuspendedHandler {
	env := w.env
	h := &fsmpb.SuspendedHandler{Kept: env.chance(0.7)}
	if env.chance(0.7) {
		h.ReplayAfter = 1 + env.rng.Int64N(2*second)
		if env.chance(0.2) {
			h.ReplayAfter *= 100
		}
		h.CutOff = !h.Kept
	}
	for range env.rng.IntN(3) {
		report := &fsmpb.StepDone{
			Resume:  env.chance(0.2),
			Handler: &fsmpb.HandlerReport{Dropped: env.chance(0.4), Settled: env.chance(0.4), CutOff: env.chance(0.2)},
		}
		w.after(env.rng.Int64N(2*second), func() { w.checkpoint(j, report, func() {}) })
	}
	return h
}

// maybeRateLimit simulates the leader, which sometimes defers child tasks because of a token's rate
// limit. It usually returns nil.
func (env *simEnv) maybeRateLimit() *fsmpb.Deferral {
	if !env.hasFeature(feature.Admission) || env.chance(0.95) {
		return nil
	}
	return &fsmpb.Deferral{Reason: uint32(fsm.HeldByTokenRate), Wait: 1 + env.rng.Int64N(second)}
}

// runNextEffect runs the first step that is not recorded. A recorded effect must not happen again,
// either in this task or in another task that does the same work (S25).
func (w *worker) runNextEffect(j *job, t *fsm.Task) {
	env := w.env
	for n := range maxEffects {
		name := fmt.Sprint("e", n)
		tries := uint32(0)
		done := false
		for _, d := range t.Steps().Done {
			done = done || (d.Kind == fsm.StepRun && d.Name == name)
			if d.Kind == fsm.StepFailure && d.Name == name {
				tries++
			}
		}
		if done {
			continue
		}
		effect := workPath(t) + " " + name
		if fence := env.effects[effect]; fence != 0 && fence < t.Fence { // a later fencing token means that this assignment was delayed
			failf("effect %s was recorded under fence %d, and task %d repeats it under fence %d (S25)", effect, fence, t.ID, t.Fence)
		}
		concurrentFailures := uint32(j.fence % 3) // failures of other branches
		if env.chance(0.25) {
			failure := &fsmpb.StepDone{Name: name, Index: tries, Error: "no", ConcurrentFailures: concurrentFailures}
			if j.fence%4 == 0 { // the step is a compensation, and has failed through the step before it
				failure.Result = fmt.Append(nil, "compensation\x00e", n-1, "\x00\x00e", n-2)
			}
			w.checkpoint(j, failure, func() { env.cover["step failed"]++ })
			return
		}
		w.checkpoint(j, &fsmpb.StepDone{Name: name, Result: fmt.Append(nil, j.fence), ConcurrentFailures: concurrentFailures}, func() { env.effects[effect] = j.fence })
		return
	}
}

// randomWaits returns several waits for a handler to open together. Each of them finishes
// eventually.
func (w *worker) randomWaits(t *fsm.Task) (all []*fsmpb.Park) {
	env, path := w.env, workPath(t)
	grouped := env.chance(0.4)
	for range 1 + env.rng.IntN(4) {
		p := &fsmpb.Park{Kind: uint32(fsm.StepSleep), Name: fmt.Sprint("s", env.rng.IntN(maxSteps)), Patience: 1 + env.rng.Int64N(3*second)}
		switch n := env.rng.IntN(8); {
		case n < 2:
			p.Kind, p.Index = uint32(fsm.StepSignal), env.rng.Uint32N(2)
		case n == 2:
			p.Kind, p.Name = uint32(fsm.StepBackoff), "e0"
		case (n > 3 || (n == 3 && env.cfg.workflowHeavy)) && strings.Count(path, "/") < maxDepth && env.countUnfinished() < maxBacklog:
			p.Kind = uint32(fsm.StepCall)
			p.Name = fmt.Sprint("c", env.rng.IntN(5))
			p.Patience = 0
			p.NoInherit = env.chance(0.2)
			p.Call = &fsmpb.TaskSpec{Queue: w.queues[0], Kind: "k", Payload: []byte(path + "/" + p.Name), MaxAttempts: new(uint32(1))}
			if env.chance(0.2) {
				p.Call.Retain = new(int64(0))
			}
			if env.cfg.ordered && t.Extras != nil && (env.chance(0.4) || (env.cfg.workflowHeavy && env.chance(0.7))) {
				p.Call.ConcurrencyKey = t.Extras.ConcurrencyKey
			}
			if env.hasFeature(feature.PendingSignals) && env.chance(0.25) {
				p.CancelSignal = "s0"
			}
			if env.hasFeature(feature.InputDigests) {
				p.InputDigest = t.Fence
			}
			if env.hasKindLimits() && env.chance(0.3) {
				callback := func() []*fsmpb.TaskSpec { return []*fsmpb.TaskSpec{{Queue: w.queues[0], Kind: "k"}} }
				p.Call.FollowUp, p.Call.OnSuccess, p.Call.OnDead = callback(), callback(), callback()
			}
			if grouped {
				// The limit varies between attempts, as if a deployment had changed the handler's
				// code.
				p.Group, p.Limit = "g", 1+t.Attempts/2%2
			}
		}
		all = append(all, p)
	}
	return all
}

// signalOrControlWorkflow sends a signal, or cancels or retries a task that has steps.
func (c *client) signalOrControlWorkflow(s *fsmpb.Signal) *fsmpb.Command {
	env := c.env
	if n := len(env.workflows); n > 0 && env.chance(0.8) {
		s.Task = env.workflows[max(0, n-1-env.rng.IntN(8))]
	}
	if env.cfg.workflowHeavy && env.chance(0.6) {
		s.Task = cmp.Or(env.randomSuspendedWithKey(), s.Task)
	}
	t, _ := env.table.Task(s.Task)
	switch {
	case t != nil && t.Saga != fsm.NoSaga && env.chance(0.4):
		return env.stopSaga(t)
	case t != nil && env.cfg.workflowHeavy && env.chance(0.5):
		return c.retryReplaceOrMoveWorkflow(t, s)
	case t != nil && (t.State == fsm.Dead || t.State == fsm.Cancelled):
		r := &fsmpb.Retry{Tasks: []uint64{t.ID}}
		if done := t.Steps().Done; len(done) > 0 && env.chance(0.3) {
			r.FromStep = done[env.rng.IntN(len(done))].Name
		}
		if slices.Contains(fsm.KeptFailures(t), r.FromStep) && env.hasFeature(feature.Compensations) {
			r.FromStep, r.FailedStep = "", r.FromStep
		}
		env.chooseSteps(r)
		return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: r}}
	case env.chance(0.3):
		return &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{s.Task}}}}
	case env.chance(0.05):
		set := &fsmpb.QueueSettings{RequireSignalRole: new(env.chance(0.5))}
		if env.hasFeature(feature.KeptSteps) {
			set.KeepSteps, set.KeyLimits = new(env.chance(0.5)), map[string]uint32{"x": env.rng.Uint32N(3)}
		}
		return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: c.randomQueue(), Settings: set}}}
	case env.cfg.unique && env.chance(0.2):
		s.Task, s.UniqueKey = 0, fmt.Sprint("u", env.rng.IntN(4))
	}
	if env.chance(0.3) {
		s.RequestId = "once"
	}
	if env.hasFeature(feature.Values) && env.chance(0.4) {
		s.RequestId, s.Ask = fmt.Sprint("q", env.rng.IntN(2)), true
	}
	if s.UniqueKey != "" && env.hasFeature(feature.PendingSignals) && env.chance(0.5) {
		start := &fsmpb.TaskSpec{Queue: c.randomQueue(), Kind: "k", UniqueKey: s.UniqueKey}
		c.addKeyScope(s, start)
		start.UniqueUntilResolved = env.hasFeature(feature.PassedSignals) && env.chance(0.3)
		return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{start}, Signal: s}}}
	}
	c.addKeyScope(s, nil)
	return &fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: s}}
}

// randomSuspendedWithKey returns a random suspended workflow that has a unique key, or has children
// and a concurrency key. It returns 0 if there is none.
func (env *simEnv) randomSuspendedWithKey() (id uint64) {
	n := 0
	for t := range env.table.TasksBefore(0) {
		if s := t.Steps(); s.Parked && (t.Extras.UniqueKey != "" || (t.Extras.ConcurrencyKey != "" && len(s.Calls) > 0)) {
			n++
			if env.rng.IntN(n) == 0 {
				id = t.ID
			}
		}
	}
	return id
}

// replaceAndSignal is called when a workflow has just been suspended. If it waits for a signal,
// replaceAndSignal may submit a newer task with the same unique key, and then send the signal to
// that key. Such waits are too short for the random clients to do both by chance.
func (env *simEnv) replaceAndSignal(t *fsm.Task) {
	w, key := t.Steps().BlockingWait(), t.Extras.UniqueKey
	if w == nil || w.Kind != fsm.StepSignal || key == "" || env.faultsOver || !env.hasFeature(feature.VersionSignals) || env.chance(0.5) {
		return
	}
	newer := &fsmpb.TaskSpec{Queue: t.Queue, Kind: "k", UniqueKey: key, Replace: true}
	env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{newer}}}}, nil)
	env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{UniqueKey: key, Name: w.Name}}}, nil)
}

// retryReplaceOrMoveWorkflow returns one of these commands, depending on the workflow's state:
//   - a retry of the workflow and its children, in random order
//   - a signal to its unique key, if a newer task has replaced it
//   - a submit that replaces it
//   - a move of the workflow, or of one of its children, to a random queue
func (c *client) retryReplaceOrMoveWorkflow(t *fsm.Task, s *fsmpb.Signal) *fsmpb.Command {
	env, ids := c.env, []uint64{t.ID}
	for _, w := range t.Steps().Calls {
		ids = append(ids, w.Task)
	}
	env.rng.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	switch waits := t.Steps().Waits; {
	case t.State.Terminal():
		return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: ids}}}
	case len(waits) > 0 && t.Extras.ReplacedBy != 0:
		s.Task = 0
		s.UniqueKey = t.Extras.UniqueKey
		s.Name = waits[0].Name
		return &fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: s}}
	case len(waits) > 0 && t.Extras.UniqueKey != "":
		newer := &fsmpb.TaskSpec{Queue: t.Queue, Kind: "k", UniqueKey: t.Extras.UniqueKey, Replace: true}
		return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{newer}}}}
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids[:1], Change: &fsmpb.Change{Queue: new(c.randomQueue())}}}}
}

// checkInputs checks that retention has not removed a task whose result an unfinished task may read
// (S26). Readers that were retried manually are exempt, and so are tasks that an operator has
// deleted.
func (env *simEnv) checkInputs(e fsm.Event) {
	if e.Kind != fsm.TaskTrimmed || e.Trim == fsm.TrimDeleted || (e.Task.Extras != nil && e.Task.Extras.Target != nil) {
		return
	}
	for _, id := range env.readers[e.Task.ID] {
		if t, _ := env.table.Task(id); t != nil && !t.State.Terminal() && t.Generation == 1 {
			failf("retention has removed task %d, an input of the unfinished task %d (S26)", e.Task.ID, id)
		}
		env.cover["input checked"]++
	}
}

// observeWorkflow checks a task's inputs and answers, tracks the tasks that have steps or inputs,
// and records coverage.
func (env *simEnv) observeWorkflow(e fsm.Event) {
	env.checkInputs(e)
	env.checkAnswers(e)
	env.coverSagasAndSuccessors(e)
	t, s := e.Task, e.Task.Steps()
	if t.Extras == nil {
		return
	}
	if e.Kind == fsm.TaskSubmitted && t.Extras.ReadsInputs {
		for id := range t.Inputs(0) {
			env.readers[id] = append(env.readers[id], t.ID)
		}
	}
	if e.Cause == fsm.CauseParked {
		env.workflows = append(env.workflows, t.ID)
	}
	retried := e.Kind == fsm.TaskReady && t.Generation > 1 && t.Attempts == 0
	for situation, reached := range map[string]bool{
		"several waits at once":         e.Cause == fsm.CauseParked && len(s.Waits)+len(s.Calls) > 1,
		"called task held":              e.Kind == fsm.TaskSubmitted && t.Extras.Called && t.Extras.Waiting,
		"called task resumed":           retried && t.Extras.Called && t.HasSteps,
		"calls deferred for room":       e.Cause == fsm.CauseParked && t.WaitsForRoom().GetQueue() != "",
		"queue held for its follow-ups": e.Kind == fsm.TaskSubmitted && env.table.HeldBy(t) == fsm.HeldByDisk,
		"retried child held":            e.Kind == fsm.TaskScheduled && t.Extras.FanOut != nil && t.Extras.Waiting,
		"older version signalled":       e.Kind == fsm.StepRecorded && e.Fence == 0 && t.Extras.ReplacedBy != 0,
		"kept handler resumed":          e.Kind == fsm.TaskAssigned && t.ResumedFence() != 0,
		"success waits for a signal":    e.Cause == fsm.CauseParked && t.Ended[len(t.Ended)-1].Verb == fsm.VerbComplete,
		"cancel signal sent":            e.Kind == fsm.StepRecorded && strings.HasPrefix(s.Done[len(s.Done)-1].RequestID, "cancellation"),
		"value kept by a restart":       e.Cause == fsm.CauseParked && t.HasRestarted() && s.Done[0].Fence == e.Fence && s.Published().Names > 0,
		"signal repeated":               e.Kind == fsm.StepRecorded && e.Fence == 0 && s.Done[len(s.Done)-1].Index > 0,
		"step recorded while stopping":  e.Kind == fsm.StepRecorded && e.Fence != 0 && t.State == fsm.Stopping,
		"workflow restarted":            e.Cause == fsm.CauseParked && s.Round > 0 && t.Generation == 1,
		"retried from a step":           retried && s.Round > 0,
		"handled failure kept":          retried && slices.ContainsFunc(s.Done, func(d fsm.Step) bool { return d.Error != "" && d.Fence == 0 }),
		"past its deadline":             e.Kind == fsm.TaskFinished && t.State == fsm.Dead && t.Reason == fsm.ReasonDeadline && t.Extras.TimeLimit != 0,
	} {
		if reached {
			env.cover[situation]++
		}
	}
}

// submitChildCopy returns the submit with which an archived child task is retried.
func (c *client) submitChildCopy() *fsmpb.Command {
	place := &fsmpb.FanOutPlace{Caller: c.env.workflows[0], Group: "archived", Limit: 1}
	return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "a", Kind: "k"}}, FanOut: place}}}
}
