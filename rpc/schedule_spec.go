package rpc

import (
	"encoding/base64"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Conversions between the API's schedule policies and the state machine's.
var (
	misfireFromAPI = map[taskraftv1.MisfirePolicy]fsm.Misfire{
		taskraftv1.MisfirePolicy_MISFIRE_POLICY_UNSPECIFIED: fsm.MisfireLast,
		taskraftv1.MisfirePolicy_MISFIRE_LAST:               fsm.MisfireLast,
		taskraftv1.MisfirePolicy_MISFIRE_SKIP:               fsm.MisfireSkip,
		taskraftv1.MisfirePolicy_MISFIRE_ALL:                fsm.MisfireAll,
	}
	overlapFromAPI = map[taskraftv1.OverlapPolicy]fsm.Overlap{
		taskraftv1.OverlapPolicy_OVERLAP_POLICY_UNSPECIFIED: fsm.OverlapAllow,
		taskraftv1.OverlapPolicy_OVERLAP_ALLOW:              fsm.OverlapAllow,
		taskraftv1.OverlapPolicy_OVERLAP_SKIP:               fsm.OverlapSkip,
		taskraftv1.OverlapPolicy_OVERLAP_CANCEL_OLD:         fsm.OverlapCancelOld,
		taskraftv1.OverlapPolicy_OVERLAP_QUEUE:              fsm.OverlapQueue,
		taskraftv1.OverlapPolicy_OVERLAP_LATEST:             fsm.OverlapLatest,
	}
	misfireToAPI = [...]taskraftv1.MisfirePolicy{
		fsm.MisfireLast: taskraftv1.MisfirePolicy_MISFIRE_LAST,
		fsm.MisfireSkip: taskraftv1.MisfirePolicy_MISFIRE_SKIP,
		fsm.MisfireAll:  taskraftv1.MisfirePolicy_MISFIRE_ALL,
	}
	overlapToAPI = [...]taskraftv1.OverlapPolicy{
		fsm.OverlapAllow:     taskraftv1.OverlapPolicy_OVERLAP_ALLOW,
		fsm.OverlapSkip:      taskraftv1.OverlapPolicy_OVERLAP_SKIP,
		fsm.OverlapCancelOld: taskraftv1.OverlapPolicy_OVERLAP_CANCEL_OLD,
		fsm.OverlapQueue:     taskraftv1.OverlapPolicy_OVERLAP_QUEUE,
		fsm.OverlapLatest:    taskraftv1.OverlapPolicy_OVERLAP_LATEST,
	}
)

const (
	maxJitter = 24 * time.Hour
)

// parseScheduleSpec validates a schedule and converts it to a SetSchedule command.
func (s *Server) parseScheduleSpec(v *violations, in *taskraftv1.ScheduleSpec) *fsmpb.SetSchedule {
	if in == nil {
		v.add("spec", "missing")
		return &fsmpb.SetSchedule{}
	}
	misfire, known := misfireFromAPI[in.GetMisfire()]
	if !known {
		v.add("spec.misfire", "unknown value %d", in.GetMisfire())
	}
	overlap, known := overlapFromAPI[in.GetOverlap()]
	if !known {
		v.add("spec.overlap", "unknown value %d", in.GetOverlap())
	}
	out := &fsmpb.SetSchedule{
		Cron: in.GetCron(), TimeZone: in.GetTimeZone(), Misfire: uint32(misfire), Overlap: uint32(overlap),
		MaxMisfires: v.parseMaxMisfires(in.GetMaxMisfires(), misfire),
	}
	if in.GetTask() == nil {
		v.add("spec.task", "missing")
	} else if s.checkNoBlobs(v, "spec.task.", "a schedule", in.GetTask()) {
		out.Task = s.parseSpec(v, "spec.task.", in.GetTask())
	}
	if _, err := cron.NormalizeZone(out.TimeZone); err != nil {
		v.add("spec.time_zone", "%v", err)
		out.TimeZone = ""
	}
	var err error
	if out.Cron, out.TimeZone, err = cron.Normalize(out.Cron, out.TimeZone); err != nil {
		v.add("spec.cron", "%v", err)
	}
	if out.Task.GetRunAt() != 0 {
		v.add("spec.task.run_at", "the schedule sets the start time: use delay, or omit it")
	}
	if out.Task.GetRequestId() != "" {
		v.add("spec.task.request_id", "not allowed: the schedule and fire time already identify each task")
	}
	if out.Task != nil {
		out.Task.SubmittedBy = 0 // a run succeeds no task
	}
	v.forbidReplace("spec.task.on_existing", in.GetTask(), "not allowed: a schedule's task cannot replace another task")
	if t := out.Task; len(t.GetAfter())+len(t.GetAfterItems()) > 0 {
		v.add("spec.task.after", "a schedule's task cannot have dependencies")
	}
	out.Jitter = v.parseJitter(in.GetJitter(), out.Task)
	out.StartAt, out.EndAt = v.parseScheduleSpan(in.GetStartTime(), in.GetEndTime())
	out.RunAtCreate = in.GetRunAtCreate()
	if overlap == fsm.OverlapLatest && s.isBelowLevel(v, feature.LatestRuns) {
		v.add("spec.overlap", "%s", featureLevelMessage(feature.LatestRuns, "the overlap policy latest"))
	}
	return out
}

// parseScheduleSpan validates the start and end of a schedule, and returns 0 for one that is unset.
// An end in the past is valid, because code continues to declare a schedule after its end.
func (v *violations) parseScheduleSpan(start, end *timestamppb.Timestamp) (startAt, endAt int64) {
	if start != nil {
		startAt = v.parseFireTime("spec.start_time", start).UnixNano()
	}
	if end != nil {
		endAt = v.parseFireTime("spec.end_time", end).UnixNano()
	}
	if start != nil && end != nil && !end.AsTime().After(start.AsTime()) {
		v.add("spec.end_time", "got %s, want a time after start_time, %s", end.AsTime().Format(time.RFC3339), start.AsTime().Format(time.RFC3339))
	}
	return startAt, endAt
}

// parseJitter validates a schedule's jitter, which must leave the task enough time to start before
// it expires.
func (v *violations) parseJitter(in *durationpb.Duration, task *fsmpb.TaskSpec) int64 {
	if in == nil {
		return 0
	}
	d := in.AsDuration()
	if in.CheckValid() != nil || d < 0 || d > maxJitter {
		v.add("spec.jitter", "got %v, want 0 to %v", d, maxJitter)
		return 0
	}
	for _, limit := range []struct {
		name string
		n    int64
	}{{"expires_in", task.GetExpiresIn()}, {"deadline", task.GetDeadline()}} {
		if d > 0 && limit.n > 0 && int64(d)+task.GetDelay() >= limit.n {
			v.add("spec.jitter", "got %v, want less than the task's %s of %v, minus its delay: the task could expire before its start time", d, limit.name, time.Duration(limit.n))
		}
	}
	return int64(d)
}

func (v *violations) parseMaxMisfires(n int32, policy fsm.Misfire) uint32 {
	switch {
	case policy != fsm.MisfireAll && n != 0:
		v.add("spec.max_misfires", "got %d without MISFIRE_ALL", n)
	case policy == fsm.MisfireAll && n == 0:
		return defaultMaxMisfires
	case n < 0 || n > fsm.MaxMisfires:
		v.add("spec.max_misfires", "got %d, want 1 to %d", n, fsm.MaxMisfires)
	}
	return uint32(max(n, 0))
}

// parseNamePageToken decodes a page token that holds the last name of the previous page. rule is
// the syntax of the names in the list.
func (v *violations) parseNamePageToken(token string, rule *nameRule) string {
	after, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || (len(after) > 0 && !rule.matches(string(after))) {
		v.add("page_token", "not a page token for this list: start again without one")
	}
	return string(after)
}

// scheduleWarning returns a warning if a schedule will never fire, or has options that drop runs.
// Otherwise it returns "".
func scheduleWarning(set *fsmpb.SetSchedule) string {
	rule, err := cron.ParseBetween(set.GetCron(), set.GetTimeZone(), set.GetStartAt(), set.GetEndAt())
	if err != nil {
		return ""
	}
	next := rule.Upcoming(time.Now(), defaultNextTimes)
	if len(next) == 0 && set.GetEndAt() != 0 {
		return fmt.Sprintf("%s does not fire again before the schedule's end", rule)
	}
	if len(next) == 0 {
		return fmt.Sprintf("%s never fires in the next %d years", rule, cron.HorizonYears)
	}
	policy := fsm.Overlap(set.GetOverlap())
	if (policy == fsm.OverlapQueue || policy == fsm.OverlapCancelOld) && set.GetTask().GetUniqueKey() != "" {
		return "a run is skipped while an earlier one holds the unique key, whatever the overlap policy says: remove the unique key"
	}
	if policy == fsm.OverlapSkip || policy == fsm.OverlapCancelOld {
		for i := 1; i < len(next); i++ {
			if gap, jitter := next[i].Sub(next[i-1]), time.Duration(set.GetJitter()); jitter > gap {
				return fmt.Sprintf("the jitter of %v exceeds the interval of %v, so the overlap policy will drop runs", jitter, gap)
			}
		}
	}
	return ""
}

// toAPISchedule converts a schedule, and includes its next n fire times.
func toAPISchedule(c *fsm.Schedule, n int) *taskraftv1.Schedule {
	if c == nil {
		return nil
	}
	out := &taskraftv1.Schedule{
		Name: c.Name, Paused: c.Paused, Version: c.Version, NextTimes: nextFireTimes(c, n),
		Spec: &taskraftv1.ScheduleSpec{
			Cron: c.Cron, TimeZone: c.TimeZone, Task: toAPISpec(c.Task),
			Misfire: misfireToAPI[c.Misfire], MaxMisfires: int32(c.MaxMisfires), Overlap: overlapToAPI[c.Overlap],
			StartTime: toTimestamp(c.StartAt), EndTime: toTimestamp(c.EndAt), RunAtCreate: c.RunAtCreate,
		},
		App: c.App, Revision: c.Revision, DormantSince: toTimestamp(c.DormantSince),
		LastTime: toTimestamp(c.LastFire), LastTask: c.LastTask,
		CreateTime: toTimestamp(c.CreatedAt), UpdateTime: toTimestamp(c.UpdatedAt),
		FiredTotal: c.FiredTotal, MisfiresTotal: c.MisfiresTotal, OverlapsTotal: c.OverlapsTotal, RefusedTotal: c.RefusedTotal,
	}
	out.Spec.Task.OnSuccess, out.Spec.Task.OnDead = toAPIFollowUps(c.Task.GetOnSuccess(), true), toAPIFollowUps(c.Task.GetOnDead(), true)
	out.Spec.Task.FollowUp = toAPIFollowUps(c.Task.GetFollowUp(), true)
	if c.Jitter != 0 {
		out.Spec.Jitter = duration(c.Jitter)
	}
	if c.LastRun.Task != 0 {
		out.LastRun = toAPIScheduleRun(c.LastRun)
	}
	if c.LastRefusal != fsm.OutcomeNone {
		out.LastRefusal = c.LastRefusal.String()
	}
	return out
}

// nextFireTimes returns a schedule's next n nominal fire times. The first is the time that the
// state machine has planned, if any, and the rest are computed from the cron rule.
func nextFireTimes(c *fsm.Schedule, n int) []*timestamppb.Timestamp {
	if c.Paused || c.DormantSince != 0 || (c.Planned && c.NextFire == 0) {
		return nil
	}
	rule, err := cron.ParseBetween(c.Cron, c.TimeZone, c.StartAt, c.EndAt)
	if err != nil {
		return nil
	}
	var out []*timestamppb.Timestamp
	from := c.PlanFrom
	if c.Planned {
		out = append(out, toTimestamp(c.NextFire))
		from = max(c.NextFire, rule.Relocate(time.Unix(0, c.NextFire), c.NextLocalTime).UnixNano())
	}
	for _, at := range rule.Upcoming(time.Unix(0, from), n-len(out)) {
		out = append(out, timestamppb.New(at))
	}
	return out
}
