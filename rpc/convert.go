package rpc

import (
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// causeNames maps each fsm.Cause to its name in the API.
var causeNames = [...]string{
	fsm.CauseNone:      "",
	fsm.CauseCompleted: "completed",
	fsm.CauseFailed:    "failed",
	fsm.CauseSnoozed:   "snoozed",
	fsm.CauseReleased:  "released",
	fsm.CauseTimedOut:  "timed_out",
	fsm.CauseExpired:   "expired",
	fsm.CauseTakenOver: "taken_over",
	fsm.CauseClosed:    "closed",
	fsm.CauseCancelled: "cancelled",
	fsm.CauseRemoved:   "removed",
	fsm.CauseCannot:    "cannot_run",
	fsm.CauseUnwell:    "unwell",
	fsm.CauseLeft:      "left",
	fsm.CauseRevoked:   "revoked",
	fsm.CauseParked:    "parked",
}

// toTimestamp converts Unix nanoseconds to a Timestamp. It returns nil for 0.
func toTimestamp(ns int64) *timestamppb.Timestamp {
	if ns == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, ns))
}

// duration converts nanoseconds to a protobuf Duration.
func duration(ns int64) *durationpb.Duration { return durationpb.New(time.Duration(ns)) }

// toAPIOutcome converts the outcome of a worker's report or of a cancellation. Up to
// fsm.UnknownTask, the API's enum has the same values as the state machine's.
func toAPIOutcome(o fsm.Outcome) taskraftv1.Outcome {
	if o == fsm.SignalPending {
		return taskraftv1.Outcome_SIGNAL_PENDING
	}
	if o > fsm.UnknownTask {
		return taskraftv1.Outcome_OUTCOME_UNSPECIFIED
	}
	return taskraftv1.Outcome(o)
}

func (s *Server) position(p leader.Position) *taskraftv1.Position {
	out := &taskraftv1.Position{ClusterId: s.node.ClusterID(), Term: p.Term, Index: p.Index}
	if p.Age > 0 {
		out.Age = durationpb.New(p.Age)
	}
	return out
}

func (s *Server) leaderInfo(l leader.Leader) *taskraftv1.LeaderInfo {
	return &taskraftv1.LeaderInfo{
		Name: l.Name, Grpc: l.GRPC, Http: l.HTTP, Term: l.Term,
		ClusterId: s.node.ClusterID(), Masters: s.grpcAddresses(),
	}
}

// toAPITask converts a task record. If withContent is set, it includes the payload, the result and
// superseded results.
func toAPITask(t *fsm.Task, withContent bool) *taskraftv1.Task {
	if t == nil {
		return nil
	}
	out := &taskraftv1.Task{
		Id: t.ID, Generation: t.Generation, State: taskraftv1.TaskState(t.State), Spec: toAPITaskSpec(t),
		SubmitTime: toTimestamp(t.SubmittedAt), EligibleTime: toTimestamp(t.EligibleAt),
		FinishTime: toTimestamp(t.FinishedAt), ExpireTime: toTimestamp(t.ExpiresAt),
		Attempts: t.Attempts, Failures: t.Failures, Crashes: t.Crashes,
		ResultContentType: t.ResultContentType, Error: t.Error, Reason: t.Reason,
		ScheduledFor: t.ScheduledFor().String(),
	}
	if t.Extras != nil {
		addTaskExtras(out, t.Extras)
		out.Steps = toAPISteps(t, withContent)
		out.Waits = toAPIOpenWaits(t, withContent)
		out.ParkedFor = toAPIStepWait(t.Steps().BlockingWait())
		out.DeadlineTime = toTimestamp(t.Extras.TimeLimitAt)
		out.Compensating = t.IsCompensating() && t.AfterKill == 0
		out.InSaga = isInSaga(t)
		out.Error = withAdvice(withAdvice(out.Error, describeCutOff(t)), describeKeptFailures(t))
		out.Successor = t.SignalSuccessor()
		out.ReplacedBy = t.Extras.ReplacedBy
		if t.Extras.Called {
			out.Caller = t.Extras.Follows
		}
		if d := t.WaitsForRoom(); fsm.HoldReason(d.GetReason()) == fsm.HeldByLength {
			out.FullQueue = d.GetQueue()
		}
		out.Held = t.Extras.Waiting && len(t.Extras.After) == 0
	}
	if (t.State == fsm.Running || t.State == fsm.Stopping) && t.Fence != 0 {
		out.Attempt = &taskraftv1.Attempt{
			Number: t.Attempts, Fence: t.Fence, WorkerId: t.Worker,
			StartTime: toTimestamp(t.StartedAt), Deadline: toTimestamp(t.Deadline),
		}
		if t.Extras != nil {
			out.Attempt.Gpus = t.Extras.GPUs.Numbers()
		}
	}
	for _, e := range t.Ended {
		out.Ended = append(out.Ended, &taskraftv1.EndedAttempt{
			Fence: e.Fence, WorkerId: e.Worker, Cause: causeNames[e.Cause], StartTime: toTimestamp(e.StartedAt), EndTime: toTimestamp(e.At), Error: e.Error,
			NotStopped: e.Cause == fsm.CauseTimedOut && e.Error != "",
		})
	}
	if p := t.LastProgress(); p != nil && t.KeepsProgressOf(p.Fence) {
		setLastProgress(out, &leader.Progress{
			Task: t.ID, Fence: p.Fence, Fraction: math.Float64frombits(p.FractionBits), Done: p.Done, Total: p.Total,
			Message: p.Message, At: p.At,
		})
	}
	if x := t.Extras; x != nil {
		out.Batch = x.Batch
		out.Follows = x.Follows
		out.FollowsBatch = x.FollowsBatch
		addRelations(out.Spec, x, withContent)
	}
	if !withContent {
		return out
	}
	out.Spec.Payload, out.Result = t.Payload, t.Result
	if b := t.Blobs(); b != nil {
		out.Spec.PayloadBlob = b.Payload
		out.ResultBlob = b.Result
		out.Spec.Attachments = b.Attachments
	}
	for _, r := range t.Superseded() {
		out.Superseded = append(out.Superseded, &taskraftv1.Superseded{
			Fence: r.Fence, WorkerId: r.Worker, Outcome: toAPIOutcome(r.Outcome).String(),
			Result: r.Result, Truncated: r.Truncated, Time: toTimestamp(r.At),
		})
	}
	return out
}

// toLiveTask is toAPITask plus the progress and the running steps of the current attempt, if this
// master has them.
func (s *Server) toLiveTask(t *fsm.Task, withContent bool) *taskraftv1.Task {
	out := toAPITask(t, withContent)
	switch p := s.node.Progress(t); {
	case p == nil:
	case p.Fence == out.GetAttempt().GetFence():
		out.Progress = toAPIProgress(p)
	case t.KeepsProgressOf(p.Fence): // the report may not have reached the task's record yet
		setLastProgress(out, p)
	}
	if out.Attempt != nil {
		out.UploadHeldBy = s.blockedUploads.reasonFor(t.Fence)
		out.RunningSteps = s.runningSteps(t)
	}
	return out
}

// setLastProgress adds a progress report to the ended attempt that has sent it, and removes the
// progress of the other attempts.
func setLastProgress(t *taskraftv1.Task, p *leader.Progress) {
	for _, e := range t.Ended {
		e.Progress = nil
		if e.Fence == p.Fence {
			e.Progress = toAPIProgress(p)
		}
	}
}

// toAPITaskSpec returns a task's spec with the defaults filled in, and without the payload.
func toAPITaskSpec(t *fsm.Task) *taskraftv1.TaskSpec {
	resolved := fsmpb.TaskSpec{RequestId: t.RequestID}
	t.Options.Describe(&resolved)
	out := toAPISpec(&resolved)
	out.Priority = new(t.Priority)
	if t.Extras != nil {
		addSpecExtras(out, t.Extras)
	}
	return out
}

// addSpecExtras adds the options that most tasks do not use.
func addSpecExtras(out *taskraftv1.TaskSpec, x *fsm.TaskExtras) {
	out.ConcurrencyKey, out.UniqueKey = x.ConcurrencyKey, x.UniqueKey
	switch {
	case x.UniqueKey == "":
	case x.UntilStart:
		out.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
	case x.UntilResolved:
		out.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED
	default:
		out.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_TERMINAL
	}
	out.Require, out.Labels = labelMap(x.Require), labelMap(x.Labels)
	out.Needs = amountsToMap(x.Needs)
	if x.TimeLimit != 0 {
		out.Deadline = duration(x.TimeLimit)
	}
	if x.Trace != nil {
		out.Traceparent, out.Tracestate = tracing.Format(tracing.Unpack(x.Trace.Parent, x.Trace.State))
	}
}

func labelMap(labels []fsm.Label) map[string]string {
	if len(labels) == 0 {
		return nil
	}
	out := make(map[string]string, len(labels))
	for _, label := range labels {
		out[label.Key] = label.Value
	}
	return out
}

// toSessionAssignments is toAssignments for a worker that keeps its own session alive, and so needs
// to know each queue's stop grace. A push worker does not, because the leader calls it.
func (s *Server) toSessionAssignments(storage []taskraftv1.Assignment, tasks []*fsm.Task) []*taskraftv1.Assignment {
	assignments := s.toAssignments(storage, tasks, s.node.Now())
	for _, a := range assignments {
		if grace := s.node.StopGrace(a.Queue); grace != 0 {
			a.StopGrace = duration(grace)
		}
	}
	return assignments
}

// toAssignments converts assigned tasks to the messages that a worker receives. storage must hold
// one empty message for each task. now is the state machine's time, which is needed because an
// attempt that is sent again has less of its timeout left.
func (s *Server) toAssignments(storage []taskraftv1.Assignment, tasks []*fsm.Task, now int64) []*taskraftv1.Assignment {
	if len(tasks) == 0 {
		return nil
	}
	out := make([]*taskraftv1.Assignment, len(tasks))
	// Tasks that are assigned together usually have the same remaining timeout and submit time, so
	// consecutive assignments share one Duration and one Timestamp message.
	var last struct{ left, at int64 }
	var timeout *durationpb.Duration
	var submitted *timestamppb.Timestamp
	var lastLabels []fsm.Label
	var labels map[string]string
	for i, t := range tasks {
		a := &storage[i]
		a.Task = t.ID
		a.Fence = t.Fence
		a.Queue = t.Queue
		a.Kind = t.Kind
		a.Payload = t.Payload
		a.ContentType = t.ContentType
		a.RequestId = t.RequestID
		a.Attempt = t.Attempts
		if x := t.Extras; x != nil && x.Target != nil {
			a.Broadcast = x.Target.Broadcast
		}
		if left := max(min(t.Timeout, t.Deadline-now), 1); i == 0 || left != last.left || t.SubmittedAt != last.at {
			last.left, last.at = left, t.SubmittedAt
			timeout, submitted = duration(left), toTimestamp(t.SubmittedAt)
		}
		a.Timeout, a.SubmitTime = timeout, submitted
		a.TimeoutIsDefault = fsm.HasDefaultTimeout(t)
		a.RunsAlone = t.Crashes >= fsm.SoloAfterCrashes && a.Broadcast == 0
		a.SelfFence = t.SelfFence
		a.CompleteOutput = t.CompleteOutput
		a.Failures = t.Failures
		a.MaxAttempts = t.MaxAttempts
		if x := t.Extras; x != nil {
			a.Schedule = x.Schedule
			a.FireTime = toTimestamp(x.FireTime)
			a.Gpus = x.GPUs.Numbers()
			a.Revision = x.Revision
			a.IsChild = t.IsChild()
			a.Traceparent, a.Tracestate = s.cfg.Tracing.attemptContext(t)
			a.PayloadBlob = t.InputBlob()
			a.TimeoutIsFinal = t.IsPastTimeLimit(t.Deadline)
			if x.Steps != nil {
				a.Resumes = t.ResumedFence()
				a.Round = x.Steps.Round
				a.Payload, a.ContentType = t.Input()
				a.SecondRun = t.IsSecondRun()
				a.Retried = t.Generation > 1
				a.CutOff = t.CutOff && t.MustCompensate()
				addHistory(a, t)
			}
			keep, allowed := t.KeepAdvice()
			a.NoKeep = !allowed
			if keep > 0 {
				a.Keep = duration(keep)
			}
			if !slices.Equal(x.Labels, lastLabels) {
				lastLabels, labels = x.Labels, labelMap(x.Labels)
			}
			a.Labels = labels
		}
		out[i] = a
	}
	return out
}

func toAPIAborts(in []leader.Abort) []*taskraftv1.Abort {
	out := make([]*taskraftv1.Abort, len(in))
	for i, a := range in {
		out[i] = &taskraftv1.Abort{Task: a.Task, Fence: a.Fence, Reason: causeNames[a.Cause]}
	}
	return out
}

// toAPIQueue converts a queue to its API form, including the groups of its tasks that no worker can
// run. The presence argument reads the state machine, so the caller must hold the state's lock, as
// in the callback of Node.Read.
func toAPIQueue(q *fsm.Queue, presence fsm.Presence) *taskraftv1.Queue {
	if q == nil {
		return nil
	}
	n := func(s fsm.State) uint64 { return uint64(q.Counts[s]) }
	var pausedAt int64
	if q.Paused {
		pausedAt = q.PausedAt
	}
	return &taskraftv1.Queue{
		Name: q.Name, Paused: q.Paused, RetentionPaused: q.RetentionPaused, Settings: toAPIQueueSettings(q.Settings),
		Scheduled: n(fsm.Scheduled), Ready: n(fsm.Ready), Running: n(fsm.Running), Stopping: n(fsm.Stopping),
		Succeeded: n(fsm.Succeeded), Dead: n(fsm.Dead), Cancelled: n(fsm.Cancelled),
		SubmittedTotal: q.SubmittedTotal, TrimmedTotal: q.TrimmedTotal, OldestReadyTime: toTimestamp(q.OldestReadyAt),
		HeldBy: q.HeldBy.String(), PayloadBytes: uint64(q.LiveBytes), Unserved: toAPIUnserved(presence.Unserved(q.Name)),
		Wanted: new(uint32(min(q.Wanted, math.MaxUint32))), TrimmedByDeletion: q.TrimmedBy[fsm.TrimDeleted],
		TrimmedByAge: q.TrimmedBy[fsm.TrimAge], TrimmedByCount: q.TrimmedBy[fsm.TrimCount],
		TrimmedByBytes: q.TrimmedBy[fsm.TrimBytes], DeadEvictedTotal: q.DeadEvicted, DeadEvictedTime: toTimestamp(q.DeadEvictedAt),
		BlockedKeys: toAPIBlockedKeys(presence.BlockedKeys(q.Name, maxBlockedKeys)), BlockedKeyCount: uint64(q.BlockedKeys), DeadKeyCount: uint64(q.DeadKeys),
		Blobs: blobHoldings(q), RequestIds: uint64(q.RequestIDs), ScheduledFor: toAPIScheduledCounts(q.ScheduledFor),
		PauseTime: toTimestamp(pausedAt), ResumeTime: toTimestamp(q.ResumeAt),
		HeldSince: toTimestamp(q.Hold.Since), HeldUntil: toTimestamp(q.Hold.Until), HeldByTask: q.Hold.Task, HeldKey: q.Hold.Key,
	}
}

// toAPIBackoff returns nil if both base and limit are nil.
func toAPIBackoff(base, limit *int64) *taskraftv1.Backoff {
	if base == nil && limit == nil {
		return nil
	}
	out := &taskraftv1.Backoff{}
	if base != nil {
		out.Base = duration(*base)
	}
	if limit != nil {
		out.Max = duration(*limit)
	}
	return out
}
