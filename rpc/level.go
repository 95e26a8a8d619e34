package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
)

// hasFeatureLevel reports whether the cluster has reached a feature level. A level is never lowered, so what needs
// it can be proposed from then on. A follower cannot know, and lets the proposal find out.
func (s *Server) hasFeatureLevel(ctx context.Context, level uint16) (reached bool) {
	check := func(m *fsm.Machine) { reached = m.FeatureLevel() >= level }
	for _, consistency := range []leader.Level{leader.Stale, leader.Linearizable} {
		if _, err := s.node.Read(ctx, leader.ReadOptions{Level: consistency}, check); err != nil {
			l, _ := s.node.Leader()
			return !l.Self || s.node.FeatureLevel() >= uint32(level)
		}
		if reached {
			break
		}
	}
	return reached
}

// earlyText says that something needs a higher feature level than the cluster has.
func earlyText(level uint16, subject string) string {
	return (&cluster.LevelError{What: subject, Level: level}).Error()
}

// featureLevelError rejects a call with earlyText.
func featureLevelError(level uint16, subject string) error {
	return statusError(codes.FailedPrecondition, reason.LevelRefused, earlyText(level, subject), nil)
}

// belowLevel reports whether the cluster has not reached the feature level that an option of a task
// needs. The leader is asked once for all tasks of a call.
func (s *Server) belowLevel(v *violations, level uint16) bool {
	if s.node == nil || s.node.FeatureLevel() >= uint32(level) {
		return false
	}
	if v.levelCache[level] == nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		v.levelCache[level] = new(s.hasFeatureLevel(ctx, level))
	}
	return !*v.levelCache[level]
}

// checkFollowUpLevel is the same check for the tasks that follow one of a push worker.
func checkFollowUpLevel(level uint32, specs []*fsmpb.TaskSpec) error {
	for _, spec := range specs {
		if problem := earlyOption(level, spec); problem != "" {
			return invalidFieldError("follow_up", problem)
		}
		if level < feature.Resources && len(spec.GetNeeds()) > 0 {
			return invalidFieldError("follow_up", resourcesLevelMessage)
		}
	}
	return nil
}

// checkPushReportLevel rejects any other part of a push worker's report that the log cannot have yet.
func checkPushReportLevel(level uint32, r leader.PushReport) error {
	cmd := &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Items: []*fsmpb.Completion{r.Done}}}}
	if r.Failed != nil {
		cmd.Kind = &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Items: []*fsmpb.Failure{r.Failed}}}
	}
	if required, exceeds := fsm.Exceeds(cmd, uint16(level)); exceeds {
		return featureLevelError(required.Level, required.What)
	}
	return nil
}
