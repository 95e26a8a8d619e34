package equivalence

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// attempt is a running handler.
type attempt struct {
	*scenarioRun
	task       *fsm.Task // the task at the time of its assignment
	program    *program
	next       int  // the index of the current action
	effectDone bool // the current action has had its effect, but there was no capacity for its result
}

// advance replays the recorded actions, and then performs one more. It reports whether the attempt
// is over.
func (a *attempt) advance() bool {
	if t, _ := a.machine.Task(a.task.ID); t.State != fsm.Running {
		a.sendFailure(&fsmpb.Failure{Error: "stopped"})
		return true
	}
	if a.program.hasPayload {
		a.observe(a.program.name+" got", a.loadValue(wireValue{a.task.Payload, a.task.Blobs().GetPayload()}))
	}
	for a.next < len(a.program.actions) && a.replay(a.program.actions[a.next]) {
		a.next++
	}
	if a.next == len(a.program.actions) {
		return a.complete()
	}
	return a.perform(a.program.actions[a.next])
}

func (a *attempt) findStep(kind fsm.StepKind, name string) *fsm.Step {
	return a.task.Steps().Find(fsm.StepKey{Kind: kind, Name: name})
}

// replay reports whether an action is already done, and records the values that it yields.
func (a *attempt) replay(act action) bool {
	label := a.program.name + "/" + act.name
	switch act.kind {
	case stepAction, notifyAction:
		done := a.findStep(fsm.StepRun, act.name)
		if done != nil {
			a.observe(label, a.loadValue(wireValue{done.Result, done.Blob}))
		}
		return done != nil
	case callAction:
		for _, child := range act.children {
			if a.findStep(fsm.StepCall, child.name) == nil {
				return false
			}
		}
		for _, child := range act.children {
			a.observe(label+"/"+child.name, a.childResult(a.findStep(fsm.StepCall, child.name)))
		}
		return true
	case sleepAction:
		return a.findStep(fsm.StepSleep, act.name) != nil
	case approveAction, listenAction:
		return a.findStep(fsm.StepSignal, act.name) != nil
	case publishAction, answerAction:
		found, _ := valueQuery(act).Find(a.task)
		return found != nil
	case collectAction:
		for id := range a.task.Inputs(0) {
			a.observe(label, a.loadResult(id))
		}
		return true
	}
	return a.effects[label] > 0
}

func (a *attempt) childResult(done *fsm.Step) string {
	if done.Omitted {
		return a.loadResult(done.Task)
	}
	return a.loadValue(wireValue{done.Result, done.Blob}) + done.Error
}

// perform starts or continues an action, and reports whether the attempt is over.
func (a *attempt) perform(act action) bool {
	label := a.program.name + "/" + act.name
	switch act.kind {
	case stepAction, notifyAction:
		a.recordStep(act, label)
		return false
	case callAction:
		return a.callChildren(act)
	case publishAction, answerAction:
		return a.publish(act, label)
	case sleepAction:
		a.suspend(&fsmpb.Park{Kind: uint32(fsm.StepSleep), Name: act.name, Patience: 3 * fsm.Second})
	case approveAction, listenAction:
		a.suspend(&fsmpb.Park{Kind: uint32(fsm.StepSignal), Name: act.name})
	default:
		a.effects[label]++
		a.sendFailure(&fsmpb.Failure{Error: label, Permanent: act.kind == dieAction})
	}
	return true
}

// performEffect counts a side effect and stores its result. It reports false if there is no
// capacity. Like an SDK, the caller then tries again, which does not repeat the effect.
func (a *attempt) performEffect(label string) (wireValue, bool) {
	if !a.effectDone {
		a.effects[label]++
	}
	v, stored := a.upload(label)
	a.effectDone = !stored
	return v, stored
}

func (a *attempt) upload(text string) (wireValue, bool) {
	return a.storeValue(text, &fsmpb.OpenBlob{Task: a.task.ID, Fence: a.task.Fence})
}

func (a *attempt) recordStep(act action, label string) {
	if act.kind == notifyAction && !a.effectDone {
		a.notifications = append(a.notifications, act.recipient)
	}
	v, stored := a.performEffect(label)
	if !stored {
		return
	}
	done := &fsmpb.StepDone{Task: a.task.ID, Fence: a.task.Fence, Name: act.name, Result: v.inline, ResultBlob: v.blob}
	r := a.apply(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{done}}}})
	a.observe(label+" recorded", r.Outcomes[0].String())
	a.observe(label, label)
	a.next++
}

func (a *attempt) callChildren(act action) bool {
	var calls []*fsmpb.Park
	for _, child := range act.children {
		spec, stored := toTaskSpec(child, a.upload)
		if !stored {
			return false
		}
		calls = append(calls, &fsmpb.Park{Kind: uint32(fsm.StepCall), Name: child.name, Group: act.name, Call: spec})
	}
	a.suspend(calls...)
	return true
}

func (a *attempt) complete() bool {
	v, stored := a.performEffect(a.program.name + " returned")
	if !stored {
		return false
	}
	done := &fsmpb.Completion{Task: a.task.ID, Fence: a.task.Fence, Result: v.inline, ResultBlob: v.blob}
	r := a.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: "w", Boot: "b", Items: []*fsmpb.Completion{done}}}})
	a.observe(a.program.name+" completed", fmt.Sprint(r.Outcomes[0], " ", a.loadResult(a.task.ID)))
	a.readValues()
	return true
}

func (a *attempt) suspend(waits ...*fsmpb.Park) {
	a.sendFailure(&fsmpb.Failure{Suspend: &fsmpb.Suspend{Start: waits}})
}

func (a *attempt) sendFailure(f *fsmpb.Failure) {
	f.Task, f.Fence = a.task.ID, a.task.Fence
	a.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{f}}}})
}

// toTaskSpec returns the task of a program. It reports false if there is no capacity for the
// payload.
func toTaskSpec(p *program, store func(text string) (wireValue, bool)) (*fsmpb.TaskSpec, bool) {
	spec := &fsmpb.TaskSpec{Queue: p.queue, Kind: p.name, Timeout: new(int64(10 * fsm.Second)), MaxAttempts: new(uint32(10))}
	if !p.hasPayload {
		return spec, true
	}
	v, stored := store("payload of " + p.name)
	spec.Payload, spec.PayloadBlob = v.inline, v.blob
	return spec, stored
}
