package rpc

import (
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

func TestErrorNamesAChildThatWasNotUndone(t *testing.T) {
	for _, c := range []struct {
		state     fsm.State
		callError string
		want      string
	}{
		{fsm.Cancelled, fsm.ErrorHalfDone, "The child task 7 was cancelled after some of its steps"},
		{fsm.Dead, fsm.ErrorHalfDone, "The child task 7 was cancelled after some of its steps"},
		{fsm.Cancelled, fsm.ErrorCutOff, "The child task 7 was cut off"},
		{fsm.Cancelled, "CANCELLED: cancelled", ""},
		{fsm.Succeeded, fsm.ErrorHalfDone, ""},
	} {
		task := &fsm.Task{State: c.state, Options: new(fsm.Options)}
		task.ReplaceSteps([]fsm.Step{{Task: 7, Error: c.callError}}, nil)
		if got := describeCutOff(task); !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("a %s task whose call has the error %q gets the advice %q, want %q", c.state, c.callError, got, c.want)
		}
	}
}
