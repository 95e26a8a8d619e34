package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file draws the workflow situations of feature level 8: sagas that are cancelled or killed,
// signals that pass to a successor, and retries that choose their steps. It draws no random number at
// a lower level.

// sagaWait returns the waits with which a worker reports an open saga.
func sagaWait() []*fsmpb.Park {
	return []*fsmpb.Park{{Kind: uint32(fsm.StepSignal), Name: fsm.CancellationKey.Name}}
}

// openSaga reports a saga, now or after its first step has run for a while. A cancellation may then
// come first.
func (w *worker) openSaga(j *job) {
	env := w.env
	report := func() { w.checkpoint(j, &fsmpb.StepDone{Start: sagaWait()}, func() {}) }
	if env.chance(0.7) {
		report()
		return
	}
	if !env.faultsOver && env.chance(0.3) {
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{j.task}}}}, nil)
	}
	w.after(env.rng.Int64N(second/10), report)
}

// addSagaWait may let a suspension open or close a saga.
func (env *simEnv) addSagaWait(s *fsmpb.Suspend) {
	switch {
	case !env.hasFeature(feature.Compensations):
	case env.chance(0.3):
		s.Start = append(s.Start, sagaWait()...)
	case env.chance(0.1):
		s.Cancel = append(s.Cancel, sagaWait()...)
	}
}

// stopSaga returns a command that cancels or kills t.
func (env *simEnv) stopSaga(t *fsm.Task) *fsmpb.Command {
	if env.chance(0.3) {
		return &fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: []uint64{t.ID}}}}
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{t.ID}, Reason: "changed my mind"}}}
}

// chooseSteps may give the retry of a workflow a new payload, and may say which steps it keeps.
func (env *simEnv) chooseSteps(r *fsmpb.Retry) {
	if !env.hasFeature(feature.ChosenSteps) {
		return
	}
	if env.chance(0.2) {
		r.Change = &fsmpb.Change{Payload: fmt.Append(nil, env.rng.Uint32())}
	}
	if r.FromStep == "" && env.chance(0.3) {
		r.KeepSteps = new(env.chance(0.5))
	}
}

// maybeSignalWithStart may send signal-with-start to the key of a task while its handler runs.
func (w *worker) maybeSignalWithStart(t *fsm.Task) {
	env := w.env
	if !env.hasFeature(feature.PassedSignals) || env.faultsOver || t.Extras == nil || t.Extras.UniqueKey == "" || env.chance(0.6) {
		return
	}
	start := &fsmpb.TaskSpec{Queue: t.KeyScope().Queue, Kind: t.Kind, UniqueKey: t.Extras.UniqueKey}
	signal := &fsmpb.Signal{UniqueKey: start.UniqueKey, Queue: start.Queue, Kind: &start.Kind, Name: "s0"}
	env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{start}, Signal: signal}}}, nil)
}

// isQueuedForCompensation reports whether e tells of a waiting task that compensates instead of being
// cancelled. A failed dependency does not count, as for a task that finishes.
func isQueuedForCompensation(e fsm.Event) bool {
	if (e.Kind != fsm.TaskReady && e.Kind != fsm.TaskScheduled) || !e.Task.IsCompensating() {
		return false
	}
	signal := e.Task.Steps().Find(fsm.CancellationKey)
	return signal.LastFence >= e.Fence && string(signal.Result) != fsm.ReasonParent
}

func (env *simEnv) coverSagasAndSuccessors(e fsm.Event) {
	t, isFinished := e.Task, e.Kind == fsm.TaskFinished
	env.coverIf("compensation started", e.Kind == fsm.TaskAssigned && t.Saga == fsm.SagaCancelled)
	env.coverIf("compensation started after the deadline", e.Kind == fsm.TaskAssigned && t.Saga == fsm.SagaExpired)
	env.coverIf("compensation waits for children", e.Kind == fsm.TaskScheduled && t.IsCompensating() && len(t.Steps().Calls) > 0)
	env.coverIf("compensation repeats a step", e.Kind == fsm.TaskAssigned && t.MustCompensate() && t.CutOff)
	env.coverIf("saga killed", isFinished && t.AfterKill == fsm.Dead && t.Saga != fsm.NoSaga)
	env.coverIf("child stopped by a kill", isFinished && t.AfterKill == fsm.Cancelled)
	env.coverIf("signal passed on", isFinished && t.SignalSuccessor() != 0)
}
