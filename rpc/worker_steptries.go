package rpc

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// addFailedStep copies the name and running time of the workflow step that failed from the report f
// to its log form, item.
//
// An invalid name is dropped, because it is only displayed and must not get the report rejected.
// The report's digest does not cover the step, so a repeated report without the step is still a
// duplicate.
func addFailedStep(item *fsmpb.Failure, f *taskraftv1.Failure) {
	if f.GetStep() == "" {
		return
	}
	var v violations
	v.checkStepName("failure.step", f.GetStep())
	if v.err() == nil {
		item.Step = f.GetStep()
		item.StepElapsed = parseStepElapsed(f.GetStepElapsed())
	}
}

// parseStepElapsed converts a step's running time to nanoseconds. It returns 0, which means
// unknown, if the time is unset or negative.
func parseStepElapsed(d *durationpb.Duration) int64 {
	if d == nil || d.AsDuration() < 0 {
		return 0
	}
	return int64(max(d.AsDuration(), time.Nanosecond))
}
