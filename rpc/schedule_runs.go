package rpc

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxClientClockSkew is how far a client's clock may be ahead of the leader's.
const maxClientClockSkew = time.Minute

// BackfillSchedule submits a schedule's task for each of its fire times in a past range.
func (s *Server) BackfillSchedule(ctx context.Context, req *taskraftv1.BackfillScheduleRequest) (*taskraftv1.BackfillScheduleResponse, error) {
	var v violations
	v.checkScheduleName("name", req.GetName())
	cmd := newCommand(ctx, &v, req.GetCall())
	start, end := v.parseBackfillRange(req.GetStartTime(), req.GetEndTime())
	if err := v.err(); err != nil {
		return nil, err
	}
	var found *fsm.Schedule
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { found = m.Schedule(req.GetName()) })
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case found == nil:
		return nil, outcomeError(fsm.NoSchedule, map[string]string{"schedule": req.GetName()})
	}
	times, err := backfillTimes(found, start, end)
	if err != nil {
		return nil, err
	}
	out := &taskraftv1.BackfillScheduleResponse{Position: s.position(pos)}
	for _, at := range times {
		out.FireTimes = append(out.FireTimes, toTimestamp(at))
	}
	if len(times) == 0 {
		return out, nil
	}
	if req.GetDryRun() {
		if err := s.checkCapacityForRuns(ctx, found, len(times)); err != nil {
			return nil, err
		}
		return out, nil
	}
	cmd.Kind = &fsmpb.Command_TriggerSchedule{TriggerSchedule: &fsmpb.TriggerSchedule{Schedule: req.GetName(), FireTimes: times, Backfill: true}}
	res, _, at, err := s.changeSchedule(ctx, v, cmd, req.GetName())
	if err != nil {
		return nil, err
	}
	out.Tasks, out.Position = res.IDs, at
	return out, nil
}

// checkCapacityForRuns returns, for a dry run, the error that a backfill of n runs would get from a
// full queue.
func (s *Server) checkCapacityForRuns(ctx context.Context, c *fsm.Schedule, n int) error {
	var fits bool
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { fits = m.HasRoomForRuns(c, n) }); err != nil {
		return s.toStatus(err)
	}
	if !fits {
		return outcomeError(fsm.QueueFull, map[string]string{"schedule": c.Name})
	}
	return nil
}

// parseFireTime validates a fire time that a caller specifies for a schedule's task.
func (v *violations) parseFireTime(field string, in *timestamppb.Timestamp) time.Time {
	at := in.AsTime()
	switch {
	case in == nil:
		v.add(field, "missing")
	case in.CheckValid() != nil || at.Unix() <= 0 || at.Year() >= 2200:
		v.add(field, "got %s, want a time after the start of 1970 and before 2200", at.Format(time.RFC3339))
	}
	return at
}

// parseBackfillRange validates the range of a backfill. The range must be in the past, because the
// schedule itself fires for future times.
func (v *violations) parseBackfillRange(from, to *timestamppb.Timestamp) (start, end time.Time) {
	start = v.parseFireTime("start_time", from)
	end = v.parseFireTime("end_time", to)
	switch {
	case from == nil || to == nil:
	case !end.After(start):
		v.add("end_time", "got %s, want a time after start_time, %s", end.Format(time.RFC3339), start.Format(time.RFC3339))
	case time.Until(end) > maxClientClockSkew:
		v.add("end_time", "got %s, want a time that has passed", end.Format(time.RFC3339))
	}
	return start, end
}

// backfillTimes returns the schedule's fire times from start up to, but not including, end.
func backfillTimes(c *fsm.Schedule, start, end time.Time) ([]int64, error) {
	rule, err := cron.ParseBetween(c.Cron, c.TimeZone, c.StartAt, c.EndAt)
	if err != nil {
		return nil, invalidFieldError("name", "its cron expression cannot be evaluated: "+err.Error())
	}
	var times []int64
	for at, ok := rule.Next(start.Add(-1)); ok && at.Before(end); at, ok = rule.Next(at) {
		if len(times) == fsm.MaxBackfill {
			return nil, invalidFieldError("end_time", "the range has more than 1,000 fire times: split it at "+at.Format(time.RFC3339))
		}
		times = append(times, at.UnixNano())
	}
	if len(times) > 1 && c.Task.GetUniqueKey() != "" {
		return nil, invalidFieldError("name", "the schedule's task has a unique key, so only one run can exist at a time: use the overlap policy instead of the key")
	}
	return times, nil
}

// addRuns adds the history and the unfinished tasks to a schedule.
func addRuns(out *taskraftv1.Schedule, history []fsm.Run, active []*fsm.Task, total int) {
	for _, run := range slices.Backward(history) {
		out.History = append(out.History, toAPIScheduleRun(run))
	}
	for _, t := range active {
		out.ActiveRuns = append(out.ActiveRuns, toAPIScheduleRun(fsm.Run{FireTime: t.Extras.FireTime, Task: t.ID, State: t.State}))
	}
	out.ActiveCount = uint64(total)
}

func toAPIScheduleRun(r fsm.Run) *taskraftv1.ScheduleRun {
	out := &taskraftv1.ScheduleRun{
		FireTime: toTimestamp(r.FireTime), Task: r.Task, State: taskraftv1.TaskState(r.State), FinishTime: toTimestamp(r.At),
		Error: r.Error, SkippedCount: r.Count,
	}
	switch r.Skipped {
	case fsm.OutcomeNone:
	case fsm.ScheduleBusy:
		out.Skipped = "OVERLAP"
	case fsm.SkippedMisfire:
		out.Skipped = "MISFIRE"
	default:
		out.Skipped = r.Skipped.String()
	}
	return out
}
