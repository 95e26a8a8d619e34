package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
)

// hasFeatureLevel reports whether the cluster has reached a feature level. The level is never
// lowered, so a command that requires it can be proposed from then on. A follower cannot be sure of
// a "no", so it reports true and lets the proposal fail.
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

// featureLevelMessage returns an error message which says that subject requires a higher feature level than
// the cluster has.
func featureLevelMessage(level uint16, subject string) string {
	return (&fault.LevelError{What: subject, Level: level}).Error()
}

// featureLevelError returns a LEVEL_REFUSED status with the text of featureLevelMessage.
func featureLevelError(level uint16, subject string) error {
	return statusError(codes.FailedPrecondition, reason.LevelRefused, featureLevelMessage(level, subject), nil)
}

// isBelowLevel reports whether the cluster has not yet reached the feature level that a task option
// requires. It caches the result in v, so that all tasks of a call share one read.
func (s *Server) isBelowLevel(v *violations, level uint16) bool {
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

// checkPushReportLevel returns an error if the completion or failure that a push worker reports
// needs more than the given feature level.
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
