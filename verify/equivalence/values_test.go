package equivalence

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// requestID is the request id of all the operator's signals.
const requestID = "r"

// valueQuery returns the query that finds the value of a publishAction or answerAction.
func valueQuery(act action) fsm.ValueQuery {
	if act.kind == answerAction {
		return fsm.ValueQuery{Name: act.name, RequestID: requestID}
	}
	return fsm.ValueQuery{Name: act.name}
}

// publish publishes a value or answers a request. It reports whether the attempt is over.
func (a *attempt) publish(act action, label string) bool {
	done := &fsmpb.StepDone{Task: a.task.ID, Fence: a.task.Fence, Name: act.name, Publish: 1}
	switch {
	case a.machine.FeatureLevel() < feature.Values:
		a.sendFailure(&fsmpb.Failure{Snooze: true, RetryAfter: fsm.Second})
		return true
	case act.kind == answerAction && a.findStep(fsm.StepSignal, act.name) == nil:
		a.suspend(&fsmpb.Park{Kind: uint32(fsm.StepSignal), Name: act.name})
		return true
	case act.kind == answerAction:
		done.Publish, done.Answers = 0, requestID
	}
	v, stored := a.upload(label)
	if !stored {
		return false
	}
	done.Result, done.ResultBlob = v.inline, v.blob
	r := a.apply(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w", Boot: "b", Items: []*fsmpb.StepDone{done}}}})
	a.observe(label+" published", r.Outcomes[0].String())
	a.next++
	return false
}

// readValues records the values and answers of a task that has just succeeded.
func (a *attempt) readValues() {
	t, _ := a.machine.Task(a.task.ID)
	for _, act := range a.program.actions {
		if act.kind != publishAction && act.kind != answerAction {
			continue
		}
		got := "nothing"
		if found, _ := valueQuery(act).Find(t); found != nil {
			got = a.loadValue(wireValue{found.Result, found.Blob})
		}
		a.observe(a.program.name+"/"+act.name+" read", got)
	}
}
