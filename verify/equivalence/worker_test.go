package equivalence

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// attempt is a running handler.
type attempt struct {
	*run
	task    *fsm.Task // as it was assigned
	program *program
	next    int  // the action that it is at
	acted   bool // that action has had its effect, and its result waits for room
}

// proceed replays what is recorded, and does one thing more. It reports whether the attempt has ended.
func (a *attempt) proceed() bool {
	if t, _ := a.table.Task(a.task.ID); t.State != fsm.Running {
		a.report(&fsmpb.Failure{Error: "stopped"})
		return true
	}
	if a.program.hasPayload {
		a.saw(a.program.name+" got", a.load(value{a.task.Payload, a.task.Blobs().GetPayload()}))
	}
	for a.next < len(a.program.actions) && a.replay(a.program.actions[a.next]) {
		a.next++
	}
	if a.next == len(a.program.actions) {
		return a.complete()
	}
	return a.do(a.program.actions[a.next])
}

func (a *attempt) recorded(kind fsm.StepKind, name string) *fsm.Step {
	return a.task.Steps().Find(fsm.StepKey{Kind: kind, Name: name})
}

// replay reports whether an action is done, and notes the values that it yields.
func (a *attempt) replay(act action) bool {
	label := a.program.name + "/" + act.name
	switch act.verb {
	case step, notify:
		done := a.recorded(fsm.StepRun, act.name)
		if done != nil {
			a.saw(label, a.load(value{done.Result, done.Blob}))
		}
		return done != nil
	case call:
		for _, child := range act.children {
			if a.recorded(fsm.StepCall, child.name) == nil {
				return false
			}
		}
		for _, child := range act.children {
			a.saw(label+"/"+child.name, a.childResult(a.recorded(fsm.StepCall, child.name)))
		}
		return true
	case sleep:
		return a.recorded(fsm.StepSleep, act.name) != nil
	case approve, listen:
		return a.recorded(fsm.StepSignal, act.name) != nil
	case publish, answer:
		found, _ := queryOf(act).Find(a.task)
		return found != nil
	case collect:
		for id := range a.task.Inputs(0) {
			a.saw(label, a.resultOf(id))
		}
		return true
	}
	return a.effects[label] > 0
}

func (a *attempt) childResult(done *fsm.Step) string {
	if done.Omitted {
		return a.resultOf(done.Task)
	}
	return a.load(value{done.Result, done.Blob}) + done.Error
}

// do begins or continues an action, and reports whether the attempt has ended.
func (a *attempt) do(act action) bool {
	label := a.program.name + "/" + act.name
	switch act.verb {
	case step, notify:
		a.recordStep(act, label)
		return false
	case call:
		return a.callChildren(act)
	case publish, answer:
		return a.publish(act, label)
	case sleep:
		a.suspend(&fsmpb.Park{Kind: uint32(fsm.StepSleep), Name: act.name, Patience: 3 * fsm.Second})
	case approve, listen:
		a.suspend(&fsmpb.Park{Kind: uint32(fsm.StepSignal), Name: act.name})
	default:
		a.effects[label]++
		a.report(&fsmpb.Failure{Error: label, Permanent: act.verb == die})
	}
	return true
}

// produce has an effect, once, and stores its result. Like an SDK, it tries again while there is no room.
func (a *attempt) produce(label string) (value, bool) {
	if !a.acted {
		a.effects[label]++
	}
	v, stored := a.upload(label)
	a.acted = !stored
	return v, stored
}

func (a *attempt) upload(text string) (value, bool) {
	return a.store(text, &fsmpb.OpenBlob{Task: a.task.ID, Fence: a.task.Fence})
}

func (a *attempt) recordStep(act action, label string) {
	if act.verb == notify && !a.acted {
		a.notifications = append(a.notifications, act.other)
	}
	v, stored := a.produce(label)
	if !stored {
		return
	}
	done := &fsmpb.StepDone{Task: a.task.ID, Fence: a.task.Fence, Name: act.name, Result: v.inline, ResultBlob: v.blob}
	r := a.apply(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{done}}}})
	a.saw(label+" recorded", r.Outcomes[0].String())
	a.saw(label, label)
	a.next++
}

func (a *attempt) callChildren(act action) bool {
	var calls []*fsmpb.Park
	for _, child := range act.children {
		spec, stored := specOf(child, a.upload)
		if !stored {
			return false
		}
		calls = append(calls, &fsmpb.Park{Kind: uint32(fsm.StepCall), Name: child.name, Group: act.name, Call: spec})
	}
	a.suspend(calls...)
	return true
}

func (a *attempt) complete() bool {
	v, stored := a.produce(a.program.name + " returned")
	if !stored {
		return false
	}
	done := &fsmpb.Completion{Task: a.task.ID, Fence: a.task.Fence, Result: v.inline, ResultBlob: v.blob}
	r := a.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: "w", Boot: "b", Items: []*fsmpb.Completion{done}}}})
	a.saw(a.program.name+" completed", fmt.Sprint(r.Outcomes[0], " ", a.resultOf(a.task.ID)))
	a.readValues()
	return true
}

func (a *attempt) suspend(waits ...*fsmpb.Park) {
	a.report(&fsmpb.Failure{Suspend: &fsmpb.Suspend{Start: waits}})
}

func (a *attempt) report(f *fsmpb.Failure) {
	f.Task, f.Fence = a.task.ID, a.task.Fence
	a.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{f}}}})
}

// specOf returns the task of a program. It reports false if its payload has no room.
func specOf(p *program, store func(text string) (value, bool)) (*fsmpb.TaskSpec, bool) {
	spec := &fsmpb.TaskSpec{Queue: p.queue, Kind: p.name, Timeout: new(int64(10 * fsm.Second)), MaxAttempts: new(uint32(10))}
	if !p.hasPayload {
		return spec, true
	}
	v, stored := store("payload of " + p.name)
	spec.Payload, spec.PayloadBlob = v.inline, v.blob
	return spec, stored
}
