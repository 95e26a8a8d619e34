package sim

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// One in sagaChildrenSeedInterval seeds also runs runSagaChildren.
const sagaChildrenSeedInterval = 5

// runSagaChildren ends sagas at random points while their child tasks run, and compares each entry with
// the model. In the main simulation, a child is seldom still on its worker at that moment.
func (env *simEnv) runSagaChildren() {
	for range 10 {
		run := env.newCascadeRun(smallTree)
		run.openSagaSession()
		spec := &fsmpb.TaskSpec{Queue: "a", Kind: "root", MaxAttempts: new(uint32(10))}
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}})
		for range 40 {
			run.disturbSaga()
		}
		restored, err := fsm.Restore(bytes.NewReader(snapshot(run.machines[0])))
		if err != nil || restored.Hash() != run.machines[0].Hash() {
			failf("a restored saga differs, or cannot be restored: %v (C3)", err)
		}
	}
}

func (run *cascadeRun) openSagaSession() {
	run.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: fsm.MaxSlots, Steps: true, Compensates: true, Supervises: true, Queues: []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}},
	}}})
}

// disturbSaga starts the ready tasks, and lets one random thing happen to a random task.
func (run *cascadeRun) disturbSaga() {
	env, m := run.env, run.machines[0]
	session := m.SessionOf("w").ID
	if env.chance(0.7) {
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: fsm.MaxSlots}}})
	}
	tasks := slices.Collect(m.TasksBefore(0))
	if len(tasks) == 0 {
		return
	}
	t := tasks[env.rng.IntN(len(tasks))]
	switch n := env.rng.IntN(20); {
	case n == 0:
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_ExpireSession{ExpireSession: &fsmpb.ExpireSession{Session: session}}})
		run.openSagaSession()
	case n == 1:
		run.now += []int64{2 * second, 11 * second, hour}[env.rng.IntN(3)]
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
	case n == 19:
		sweep := &fsmpb.Sweep{What: &fsmpb.TaskFilter{First: t.ID}, Reason: "swept"}
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Sweep{Sweep: sweep}})
	case n < 4 && t.Attempts > 0:
		run.apply(env.stopSaga(t))
	case t.State.Terminal():
		if n < 8 {
			run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{t.ID}}}})
		}
	case t.IsHeldBySession():
		run.reportInSaga(t)
	}
	for t := range m.TasksBefore(0) {
		if parent := run.parentOf(t); parent != nil {
			env.coverIf("child repeated for a cancelled saga", t.State == fsm.Running && t.CutOff && parent.IsCompensating())
			env.coverIf("dead child retried to compensate", t.Generation > 1 && t.IsCompensating() && parent.Steps().FindCall(t.ID) == nil)
			env.coverIf("child workflow spared", t.State == fsm.Running && t.Spared && t.IsWorkflow())
			env.coverIf("child cancelled after its spared attempt", t.State == fsm.Cancelled && t.Spared)
		}
	}
}

// parentOf returns the workflow that has started t, or nil.
func (run *cascadeRun) parentOf(t *fsm.Task) *fsm.Task {
	if !t.IsChild() {
		return nil
	}
	parent, _ := run.machines[0].Task(t.Extras.Follows)
	return parent
}

// reportInSaga ends the attempt of t. The root starts children and cancels them, inside a saga.
func (run *cascadeRun) reportInSaga(t *fsm.Task) {
	env := run.env
	failure := &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Error: "no", Permanent: env.chance(0.5)}
	switch n := env.rng.IntN(10); {
	case n == 0:
		release := &fsmpb.Release{Worker: "w", Boot: "b", Items: []*fsmpb.Handback{{Task: t.ID, Fence: t.Fence}}}
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Release{Release: release}})
		return
	case n < 3:
	case n == 3 && t.IsChild():
		nap := &fsmpb.Park{Kind: uint32(fsm.StepSleep), Name: strconv.FormatUint(t.Fence, 10), Patience: env.rng.Int64N(2) * second}
		failure = &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: []*fsmpb.Park{nap}}}
	case n == 5 && t.IsChild():
		step := &fsmpb.StepDone{Task: t.ID, Fence: t.Fence, Name: "pack"}
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{step}}}})
		return
	case n == 6 && t.IsChild():
		failure = &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: append(sagaWait(), &fsmpb.Park{Kind: uint32(fsm.StepSignal), Name: "go"})}}
	case n == 7 && t.IsChild():
		step := &fsmpb.StepDone{Task: t.ID, Fence: t.Fence, Start: sagaWait()}
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{step}}}})
	case n == 4 && t.IsChild():
		failure = &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Restart: new(fsmpb.Restart)}
	case t.IsChild() || t.MustCompensate():
		parent := run.parentOf(t)
		isGivenUp := parent != nil && parent.Steps().FindCall(t.ID) == nil
		complete := &fsmpb.Complete{Worker: "w", Boot: "b", Items: []*fsmpb.Completion{{Task: t.ID, Fence: t.Fence, Result: []byte("done")}}}
		outcome := run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: complete}}).Outcomes[0]
		env.coverIf("child succeeded after its saga gave it up", isGivenUp && t.State == fsm.Stopping && outcome == fsm.Accepted)
		return
	default:
		timer := &fsmpb.Park{Kind: uint32(fsm.StepSleep), Name: strconv.FormatUint(t.Fence, 10), Patience: env.rng.Int64N(2) * second}
		failure = &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: append(sagaWait(), timer)}}
		for _, w := range t.Steps().Calls {
			failure.Suspend.Cancel = append(failure.Suspend.Cancel, &fsmpb.Park{Kind: uint32(w.Kind), Name: w.Name, LetFinish: env.chance(0.5)})
		}
		if len(t.Steps().Calls) == 0 {
			for _, name := range []string{"flight ", "hotel "} {
				call := &fsmpb.Park{Kind: uint32(fsm.StepCall), Name: name + timer.Name, Call: &fsmpb.TaskSpec{Queue: "a", Kind: "leaf"}}
				failure.Suspend.Start = append(failure.Suspend.Start, call)
			}
		}
	}
	run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{failure}}}})
}
