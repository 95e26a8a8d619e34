package rpc

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// addFailedStep adds the step that a failure names, if the log can have it. An invalid name is left out: it is only
// shown, and must not cost the worker its report. The digest does not cover it, so a repeat without it is a duplicate.
func (s *Server) addFailedStep(item *fsmpb.Failure, f *taskraftv1.Failure) {
	if f.GetStep() == "" || s.node.FeatureLevel() < feature.Values {
		return
	}
	var v violations
	v.checkStepName("failure.step", f.GetStep())
	if v.err() == nil {
		item.Step, item.StepElapsed = f.GetStep(), s.parseStepElapsed(f.GetStepElapsed())
	}
}

// parseStepElapsed converts the time that a step has run for. It returns 0, which means unknown, if the log cannot have it.
func (s *Server) parseStepElapsed(d *durationpb.Duration) int64 {
	if d == nil || d.AsDuration() < 0 || s.node.FeatureLevel() < feature.Values {
		return 0
	}
	return int64(max(d.AsDuration(), time.Nanosecond))
}
