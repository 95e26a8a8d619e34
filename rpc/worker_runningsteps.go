package rpc

import (
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxStepReports limits the running steps that are read from one heartbeat.
const maxStepReports = 16 << 10

// parseRunningSteps converts a worker's running steps. It drops those with invalid names instead of
// rejecting the heartbeat, because running steps are only displayed, and must not cost the worker
// its session.
func parseRunningSteps(in *taskraftv1.RunningSteps) (out []leader.StepReport) {
	steps := in.GetSteps()
	for _, step := range steps[:min(len(steps), maxStepReports)] {
		var v violations
		v.checkStepName("name", step.GetName())
		if v.err() != nil {
			continue
		}
		out = append(out, leader.StepReport{
			Task: step.GetTask(), Fence: step.GetFence(), Name: strings.Clone(step.GetName()), Elapsed: step.GetElapsed().AsDuration(),
		})
	}
	return out
}

// runningSteps returns the steps that a task's attempt is running, if this master has them.
func (s *Server) runningSteps(t *fsm.Task) (out []*taskraftv1.RunningStep) {
	for _, step := range s.node.RunningSteps(t) {
		out = append(out, &taskraftv1.RunningStep{Name: step.Name, StartTime: toTimestamp(step.StartedAt)})
	}
	return out
}
