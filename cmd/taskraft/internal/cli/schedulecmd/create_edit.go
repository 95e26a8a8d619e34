package schedulecmd

import (
	"cmp"
	"context"
	"errors"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/client/taskjson"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// completeEdit gives s the stored settings that it leaves unset, if it replaces a schedule that workers
// declare. An operator does not know the payload and the options that the code has given that schedule.
func completeEdit(ctx context.Context, c *client.Client, s *client.Schedule) error {
	stored, err := c.Schedule(ctx, s.Name, 0)
	if e, ok := errors.AsType[*client.Error](err); errors.Is(err, client.ErrNotAllowed) || (ok && e.Reason == reason.ScheduleNotFound) {
		return nil
	}
	if err != nil || stored.GetApp() == "" {
		return err
	}
	spec := stored.GetSpec()
	task := taskjson.Overlay(client.Task{}, spec.GetTask())
	s.Task = taskarg.OverlayTask(task, s.Task.Spec())
	s.Task.OnSuccess, s.Task.OnDead, s.Task.FollowUp = task.OnSuccess, task.OnDead, task.FollowUp // an overlay replaces them, and no flag sets them
	s.TimeZone = cmp.Or(s.TimeZone, spec.GetTimeZone())
	s.Overlap = cmp.Or(s.Overlap, spec.GetOverlap())
	s.Jitter = cmp.Or(s.Jitter, spec.GetJitter().AsDuration())
	s.RunAtCreate = s.RunAtCreate || spec.GetRunAtCreate()
	if s.Misfire == taskraftv1.MisfirePolicy_MISFIRE_POLICY_UNSPECIFIED {
		s.Misfire, s.MaxMisfires = spec.GetMisfire(), int(spec.GetMaxMisfires())
	}
	if s.Start.IsZero() && spec.GetStartTime() != nil {
		s.Start = spec.GetStartTime().AsTime()
	}
	if s.End.IsZero() && spec.GetEndTime() != nil {
		s.End = spec.GetEndTime().AsTime()
	}
	return nil
}
