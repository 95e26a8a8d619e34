package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Schedule is a cron schedule, which submits a task periodically. Zero fields take their defaults.
type Schedule struct {
	Name     string
	Cron     string // a five-field cron expression, a shortcut such as @daily, or @every DURATION
	TimeZone string // an IANA time zone name; default UTC
	Task     Task   // the task to submit; must not have RunAt or RequestID

	Misfire     taskraftv1.MisfirePolicy // default MISFIRE_LAST
	MaxMisfires int                      // with MISFIRE_ALL: 1…1,000, default 10
	// Overlap defaults to OVERLAP_LATEST: one run at a time, and at most one waiting. With
	// MISFIRE_ALL it defaults to OVERLAP_QUEUE. A stored OVERLAP_ALLOW stays unless you set Overlap.
	Overlap taskraftv1.OverlapPolicy

	Replace bool // overwrite an existing schedule with this name
	Paused  bool // create the schedule paused
	// KeepOwner makes Replace an operator's edit. A schedule that workers declare then stays theirs,
	// and keeps the edit until its declaration changes. It has no effect below feature level 8.
	KeepOwner bool

	// Jitter delays the task of each fire time by a random duration that is less than Jitter. It is
	// at most 24 hours.
	Jitter time.Duration

	// Start and End limit the fire times to those at or after Start, and before End. The intervals of
	// @every count from Start. The zero time means no limit.
	Start, End time.Time
	// RunAtCreate also submits the task when the schedule is created, unless the schedule is paused or
	// outside its Start and End. Updating the schedule submits nothing.
	RunAtCreate bool

	// App names the application that owns the schedule. A worker sets it for the schedules in its
	// Config. Set it yourself, with Replace, to apply those schedules in a deployment whose workers may
	// not submit tasks. Without Replace, a different definition is stored only once no worker declares
	// the current one.
	App string
}

// Spec returns the schedule as the API message that CreateSchedule sends.
func (s *Schedule) Spec() *taskraftv1.ScheduleSpec {
	spec := &taskraftv1.ScheduleSpec{
		Cron: s.Cron, TimeZone: s.TimeZone, Task: s.Task.Spec(), Misfire: s.Misfire, Overlap: s.Overlap,
		MaxMisfires: int32(min(max(s.MaxMisfires, math.MinInt32), math.MaxInt32)), RunAtCreate: s.RunAtCreate,
	}
	if s.Jitter != 0 {
		spec.Jitter = durationpb.New(s.Jitter)
	}
	if !s.Start.IsZero() {
		spec.StartTime = timestamppb.New(s.Start)
	}
	if !s.End.IsZero() {
		spec.EndTime = timestamppb.New(s.End)
	}
	return spec
}

// Revision returns a digest of the schedule's Spec, by which the masters tell the versions of an
// application's schedule apart.
func (s *Schedule) Revision() string {
	// A spec that cannot be encoded is rejected by CreateSchedule, so its revision is never stored.
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(s.Spec())
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:8])
}

// featureLevel returns the feature level that a master must support so that it ignores no field of
// the schedule.
func (s *Schedule) featureLevel() uint32 {
	level := s.Task.featureLevel()
	if s.App == "*" {
		level = max(level, feature.CodeOwners)
	}
	if s.Overlap == taskraftv1.OverlapPolicy_OVERLAP_LATEST {
		level = max(level, feature.LatestRuns)
	}
	return level
}

// ScheduleReceipt confirms that a schedule is stored durably on a quorum.
type ScheduleReceipt struct {
	Schedule *taskraftv1.Schedule // with its next five fire times
	Existing bool                 // an identical schedule already existed, or a worker still declares the stored one
	Warning  string               // for example, that the schedule never fires; also sent to Config.OnWarning
}

// CreateSchedule creates a schedule. Creating an identical schedule again is not an error.
func (c *Client) CreateSchedule(ctx context.Context, s Schedule) (ScheduleReceipt, error) {
	const op = "create schedule"
	bad := checkText(c.check(&s.Task, "spec.task."), "name", s.Name, "spec.cron", s.Cron, "spec.time_zone", s.TimeZone, "app", s.App)
	bad = checkInline(bad, "spec.task.payload", "schedule", s.Task.Payload)
	if bad != nil {
		return ScheduleReceipt{}, invalidArgument(op, bad...)
	}
	ctx = withRequiredLevel(ctx, s.featureLevel())
	req := taskraftv1.CreateScheduleRequest{Name: s.Name, Replace: s.Replace, KeepOwner: s.KeepOwner, Paused: s.Paused, Spec: s.Spec()}
	if s.App != "" {
		req.App, req.Revision = s.App, s.Revision()
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.CreateScheduleResponse, error) {
		req.Call = call
		return taskraftv1.NewScheduleServiceClient(conn).CreateSchedule(ctx, &req)
	})
	if warning := resp.GetWarning(); warning != "" {
		c.onWarning("schedule " + s.Name + ": " + warning)
	}
	c.reportWarnings(resp.GetWarnings())
	return ScheduleReceipt{Schedule: resp.GetSchedule(), Existing: resp.GetExisting(), Warning: resp.GetWarning()}, err
}

// Schedule returns a schedule, including its history and its unfinished runs. next is the number of
// upcoming fire times to include. It is at most 100, and 0 means five.
func (c *Client) Schedule(ctx context.Context, name string, next int, opts ...ReadOption) (*taskraftv1.Schedule, error) {
	const op = "get schedule"
	if bad := checkText(nil, "name", name); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	req := &taskraftv1.GetScheduleRequest{
		Name: name, Next: int32(min(max(next, math.MinInt32), math.MaxInt32)), Consistency: o.consistency, MinIndex: o.minIndex,
	}
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetScheduleResponse, error) {
		return taskraftv1.NewScheduleServiceClient(conn).GetSchedule(ctx, req)
	})
	return resp.GetSchedule(), err
}

// Schedules returns all schedules with their next fire times, sorted by name.
func (c *Client) Schedules(ctx context.Context, opts ...ReadOption) ([]*taskraftv1.Schedule, error) {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	var all []*taskraftv1.Schedule
	for token := ""; ; {
		resp, err := read(ctx, c, "list schedules", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListSchedulesResponse, error) {
			return taskraftv1.NewScheduleServiceClient(conn).ListSchedules(ctx, &taskraftv1.ListSchedulesRequest{
				PageSize: listPageSize, PageToken: token, Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		if err != nil {
			return nil, err
		}
		all = append(all, resp.GetSchedules()...)
		token = resp.GetNextPageToken()
		if token == "" {
			return all, nil
		}
	}
}

// PauseSchedule stops a schedule from firing. Tasks that it has already submitted are not affected.
func (c *Client) PauseSchedule(ctx context.Context, name string) (*taskraftv1.Schedule, error) {
	const op = "pause schedule"
	if bad := checkText(nil, "name", name); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.PauseScheduleResponse, error) {
		return taskraftv1.NewScheduleServiceClient(conn).PauseSchedule(ctx, &taskraftv1.PauseScheduleRequest{Name: name, Call: call})
	})
	return resp.GetSchedule(), err
}

// ResumeSchedule resumes a paused schedule from the current time.
func (c *Client) ResumeSchedule(ctx context.Context, name string) (*taskraftv1.Schedule, error) {
	const op = "resume schedule"
	if bad := checkText(nil, "name", name); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.ResumeScheduleResponse, error) {
		return taskraftv1.NewScheduleServiceClient(conn).ResumeSchedule(ctx, &taskraftv1.ResumeScheduleRequest{Name: name, Call: call})
	})
	return resp.GetSchedule(), err
}

// TriggerSchedule submits a schedule's task immediately and returns its id. The overlap policy
// applies.
func (c *Client) TriggerSchedule(ctx context.Context, name string) (uint64, error) {
	return c.TriggerScheduleAt(ctx, name, time.Time{})
}

// TriggerScheduleAt is like [Client.TriggerSchedule], but sets the fire time that the task's
// handler sees. With the zero time, the task has no fire time.
func (c *Client) TriggerScheduleAt(ctx context.Context, name string, fireTime time.Time) (uint64, error) {
	const op = "trigger schedule"
	if bad := checkText(nil, "name", name); bad != nil {
		return 0, invalidArgument(op, bad...)
	}
	req := taskraftv1.TriggerScheduleRequest{Name: name}
	if !fireTime.IsZero() {
		req.FireTime = timestamppb.New(fireTime)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.TriggerScheduleResponse, error) {
		req.Call = call
		return taskraftv1.NewScheduleServiceClient(conn).TriggerSchedule(ctx, &req)
	})
	return resp.GetTask(), err
}

// Backfill is a time range in the past for [Client.BackfillSchedule]. It may contain up to 1,000 of
// the schedule's fire times.
type Backfill struct {
	Start, End time.Time // End is exclusive
	DryRun     bool      // return the fire times without submitting tasks
}

// BackfilledRun is a task that BackfillSchedule has submitted.
type BackfilledRun struct {
	FireTime time.Time
	Task     uint64 // 0 after a dry run
}

// BackfillSchedule atomically submits one task for each fire time in the range. The tasks run one
// after another, oldest first, unless the overlap policy is OVERLAP_ALLOW.
func (c *Client) BackfillSchedule(ctx context.Context, name string, b Backfill) ([]BackfilledRun, error) {
	const op = "backfill schedule"
	if bad := checkText(nil, "name", name); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	req := taskraftv1.BackfillScheduleRequest{Name: name, StartTime: timestamppb.New(b.Start), EndTime: timestamppb.New(b.End), DryRun: b.DryRun}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.BackfillScheduleResponse, error) {
		req.Call = call
		return taskraftv1.NewScheduleServiceClient(conn).BackfillSchedule(ctx, &req)
	})
	var runs []BackfilledRun
	for i, fireTime := range resp.GetFireTimes() {
		runs = append(runs, BackfilledRun{FireTime: fireTime.AsTime()})
		if tasks := resp.GetTasks(); i < len(tasks) {
			runs[i].Task = tasks[i]
		}
	}
	return runs, err
}

// DeleteSchedule deletes a schedule. Tasks that it has already submitted are not affected.
func (c *Client) DeleteSchedule(ctx context.Context, name string) error {
	const op = "delete schedule"
	if bad := checkText(nil, "name", name); bad != nil {
		return invalidArgument(op, bad...)
	}
	_, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.DeleteScheduleResponse, error) {
		return taskraftv1.NewScheduleServiceClient(conn).DeleteSchedule(ctx, &taskraftv1.DeleteScheduleRequest{Name: name, Call: call})
	})
	return err
}
