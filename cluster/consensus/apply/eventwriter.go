package apply

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// eventWriter appends the events of applied entries to the event ring. It encodes them immediately,
// while the state is locked. That is cheaper than retaining the data for later, and keeps only a
// few bytes of each task alive, instead of its payload.
type eventWriter struct {
	ring *events.Ring
	enc  events.Encoder
}

// writeEntry records the events of an applied entry. now is the state machine's time after the
// entry.
func (w *eventWriter) writeEntry(done *fsm.Applied, commands []*fsmpb.Command, now int64) {
	if len(done.Events) == 0 || w.ring.HasEntry(done.Index) {
		w.ring.AppendEmpty(done.Index)
		return
	}
	w.enc.Begin(done.Index, done.Term, now)
	// The encoder can add an event cheaply as a modified copy of one of two recent events. last and
	// previous are those two events, or nil. An event that is not marked Ordinary cannot be copied,
	// and resets both to nil.
	var last, previous *fsm.Event
	for i := range done.Events {
		ev := &done.Events[i]
		// Skip these two kinds of events. They are caused by the passage of time, so they also
		// occur in entries that have no command to attribute them to.
		if ev.Kind == fsm.QueueOpened || ev.Kind == fsm.SessionAwaited {
			continue
		}
		switch {
		case !ev.Ordinary:
			last, previous = nil, nil
		case last != nil && areSimilarEvents(last, ev):
			w.enc.AddSimilar(ev.ID, ev.Fence, ev.Options.Queue, ev.Options.Kind)
			continue
		case previous != nil && areSimilarEvents(previous, ev):
			w.enc.AddAlternating(ev.ID, ev.Fence, ev.Options.Queue, ev.Options.Kind)
			last, previous = previous, last
			continue
		default:
			last, previous = ev, last
		}
		v := w.enc.Next()
		command := commands[ev.Command]
		v.Principal = command.GetPrincipal()
		if ev.Task != nil {
			fillTaskEvent(v, ev, command)
		} else {
			fillNonTaskEvent(v, ev, command, &done.Results[ev.Command])
		}
		if v.Type != 0 {
			w.enc.Add()
		}
	}
	if record, n := w.enc.Record(); n > 0 {
		w.ring.Append(done.Index, record, n)
	} else {
		w.ring.AppendEmpty(done.Index)
	}
}

// areSimilarEvents reports whether two events differ only in their task id, fencing token, queue
// and task kind, so that Encoder.AddSimilar can encode one as a copy of the other. Both events must
// be marked Ordinary.
func areSimilarEvents(a, b *fsm.Event) bool {
	return a.Kind == b.Kind && a.Command == b.Command && a.Session == b.Session && a.Trim == b.Trim
}

// fillTaskEvent fills in v from an event that concerns a task.
func fillTaskEvent(v *events.Event, ev *fsm.Event, command *fsmpb.Command) {
	t := ev.Task
	v.Type = taskEventType(ev, command)
	v.Task = t.ID
	v.Generation = t.Generation
	v.State = t.State
	v.Attempt = t.Attempts
	v.Queue, v.Kind = t.Queue, t.Kind
	v.Fence = ev.Fence
	v.Session = ev.Session
	v.Cause = ev.Cause
	v.Outcome = ev.Outcome
	if ev.Fence != 0 {
		v.Worker = eventWorker(ev)
	}
	if x := t.Extras; x != nil {
		v.Batch, v.Schedule = x.Batch, x.Schedule
		if x.Target != nil {
			v.Broadcast = x.Target.Broadcast
		}
	}
	if ev.Try != nil {
		v.Step, v.StepElapsed = ev.Try.Step, ev.Try.Elapsed
	}
	switch v.Type {
	case events.StepRecorded, events.Signalled:
		v.Detail = ev.Name
		if try := leader.RecordedFailure(ev); try != nil {
			v.Error = truncateText(try.Error)
		}
	case events.Updated:
		v.Detail = changeText(ev)
	case events.Parked:
		v.Detail = waitText(t)
	case events.Snoozed:
		v.Detail = describeHold(t, command.GetFail())
	case events.Retried:
		if command.GetCancel() != nil {
			v.Detail = compensateDetail
		}
	case events.Failed, events.TimedOut, events.Dead, events.Cancelled, events.Expired:
		v.Error, v.Reason = truncateText(t.Error), truncateText(t.Reason)
	case events.Stopping:
		v.Reason = truncateText(t.Reason)
	case events.Trimmed:
		v.Reason = ev.Trim.String()
	}
}

// changeText lists the fields that an update has set. It mentions a new payload, but does not
// include it.
func changeText(ev *fsm.Event) string {
	t := ev.Task
	var words []string
	add := func(field fsm.Changed, format string, args ...any) {
		if ev.Changed&field != 0 {
			words = append(words, fmt.Sprintf(format, args...))
		}
	}
	add(fsm.ChangedQueue, "queue=%s (was %s)", t.Queue, ev.Name)
	add(fsm.ChangedPriority, "priority=%d", t.Priority)
	add(fsm.ChangedTimeout, "timeout=%v", time.Duration(t.Timeout))
	add(fsm.ChangedAttempts, "max_attempts=%d", t.MaxAttempts)
	add(fsm.ChangedStart, "run_at=%s", time.Unix(0, t.EligibleAt).UTC().Format(time.RFC3339))
	add(fsm.ChangedPayload, "new payload")
	return truncateText(strings.Join(words, ", "))
}

// eventWorker returns the worker that ran the attempt that an event refers to.
func eventWorker(ev *fsm.Event) string {
	t := ev.Task
	if ev.Name != "" && ev.Kind != fsm.StepRecorded {
		return ev.Name
	}
	if t.Fence == ev.Fence {
		return t.Worker
	}
	if n := len(t.Ended); n > 0 && t.Ended[n-1].Fence == ev.Fence {
		return t.Ended[n-1].Worker
	}
	return ""
}

// waitText describes what a suspended task is waiting for.
func waitText(t *fsm.Task) string {
	if d := t.WaitsForRoom(); d != nil {
		return "room " + fsm.HoldReason(d.GetReason()).String()
	}
	w := t.Steps().BlockingWait()
	if w == nil {
		return "its worker"
	}
	switch w.Kind {
	case fsm.StepSleep:
		return "sleep " + w.Name
	case fsm.StepBackoff:
		return "backoff " + w.Name
	case fsm.StepCall:
		return fmt.Sprintf("call %s, task %d", w.Name, w.Task)
	default:
		return "signal " + w.Name
	}
}

// taskEventType maps a task's event in the state machine to its type in the event log.
func taskEventType(ev *fsm.Event, command *fsmpb.Command) events.Type {
	switch ev.Kind {
	case fsm.TaskSubmitted:
		return events.Created
	case fsm.TaskReplaced:
		return events.Replaced
	case fsm.TaskUpdated:
		return events.Updated
	case fsm.TaskAssigned:
		if ev.Cause != fsm.CauseNone {
			return events.Resumed
		}
		return events.Assigned
	case fsm.TaskStopping:
		return events.Stopping
	case fsm.AttemptVoid:
		return events.Void
	case fsm.ReportRefused:
		return events.Refused
	case fsm.TaskTrimmed:
		if ev.Trim == fsm.TrimDeleted {
			return events.Deleted
		}
		return events.Trimmed
	case fsm.TaskFinished:
		return finishedEventType(ev.Task)
	case fsm.StepRecorded:
		if ev.Fence == 0 {
			return events.Signalled
		}
		return events.StepRecorded
	default:
		return waitingEventType(ev, command)
	}
}

func finishedEventType(t *fsm.Task) events.Type {
	switch {
	case t.State == fsm.Succeeded:
		return events.Completed
	case t.State == fsm.Dead:
		return events.Dead
	case t.Reason == fsm.ReasonExpired:
		return events.Expired
	default:
		return events.Cancelled
	}
}

// waitingEventType returns the event type for a task that has become Ready or Scheduled, possibly
// not for the first time.
func waitingEventType(ev *fsm.Event, command *fsmpb.Command) events.Type {
	switch ev.Cause {
	case fsm.CauseFailed:
		return events.Failed
	case fsm.CauseSnoozed:
		return events.Snoozed
	case fsm.CauseReleased, fsm.CauseCannot, fsm.CauseUnwell:
		return events.Released
	case fsm.CauseTimedOut:
		return events.TimedOut
	case fsm.CauseParked:
		if ev.Kind == fsm.TaskScheduled {
			return events.Parked
		}
		return events.Ready // the wait was already satisfied
	case fsm.CauseNone:
		if t := ev.Task; t.Generation > 1 && t.Attempts == 0 && !ev.Due && !isReadyAfterDependencies(ev, command) {
			return events.Retried
		}
		return events.Ready
	default:
		return events.Requeued
	}
}

// isReadyAfterDependencies reports whether a retried task has become ready because its parents, or
// the earlier tasks of its schedule, have finished. In that case an earlier event has already
// reported the retry.
func isReadyAfterDependencies(ev *fsm.Event, command *fsmpb.Command) bool {
	x := ev.Task.Extras
	return ev.Kind == fsm.TaskReady && x != nil && (len(x.After) > 0 || x.Schedule != "") && command.GetRetry() == nil && command.GetRetryDead() == nil && command.GetSweep() == nil
}

// fillNonTaskEvent fills in v from an event that does not carry a task. It omits QueueOpened, which
// is meant for the dispatcher and occurs with every token of a rate limit.
func fillNonTaskEvent(v *events.Event, ev *fsm.Event, command *fsmpb.Command, result *fsm.Result) {
	switch ev.Kind {
	case fsm.ArchivedDeleted:
		v.Type = events.Deleted
		v.Task = ev.ID
		v.Queue = ev.Name
	case fsm.SessionOpened:
		v.Type = events.SessionOpened
		v.Session = ev.Session
		v.Worker = ev.Name
		v.Detail = truncateText(command.GetOpenSession().GetHost())
	case fsm.SessionClosed:
		v.Type = events.SessionClosed
		v.Session = ev.Session
		v.Worker = ev.Name
		v.Cause = ev.Cause
		if ev.Cause == fsm.CauseExpired {
			v.Type = events.SessionExpired
		}
	case fsm.WorkerChanged:
		v.Session, v.Worker = ev.Session, ev.Name
		switch {
		case command.GetRemoveWorker() != nil:
			v.Type = events.WorkerRemoved
		case command.GetDrainWorker().GetUndo():
			v.Type = events.WorkerUndrained
		default:
			v.Type = events.WorkerDrained
		}
	case fsm.QueueChanged:
		v.Queue = ev.Name
		v.Type, v.Detail = describeQueueChange(command.GetSetQueue())
	case fsm.QueueRemoved:
		v.Type, v.Queue = events.QueueDeleted, ev.Name
		if command.GetDeleteQueue() == nil {
			v.Detail = "unused"
		}
	case fsm.ScheduleChanged:
		v.Schedule = ev.Name
		v.Type, v.Detail = describeScheduleChange(command)
	case fsm.ScheduleDormant:
		v.Type, v.Schedule, v.Detail = events.SchedulePaused, ev.Name, "dormant: no worker declares it"
	case fsm.ScheduleWoken:
		v.Type, v.Schedule, v.Detail = events.ScheduleResumed, ev.Name, "no longer dormant"
	case fsm.ScheduleExpired:
		v.Type, v.Schedule, v.Detail = events.ScheduleDeleted, ev.Name, "dormant for 7 days"
	case fsm.BatchAccepted:
		v.Type = events.BatchCreated
		v.Batch = ev.Batch
		v.Count = result.Count
	case fsm.BatchCancelled:
		v.Type = events.BatchCancelled
		v.Batch = ev.Batch
		v.Count = result.Count
		v.Reason = truncateText(command.GetCancelBatch().GetReason())
	case fsm.BatchFinished:
		v.Type, v.Batch = events.BatchFinished, ev.Batch
	case fsm.SweepStarted:
		c := command.GetSweep()
		v.Type = events.SweepStarted
		v.Number = result.IDs[0]
		v.Count = result.Count
		v.Reason = truncateText(c.GetReason())
		v.Queue = c.GetWhat().GetQueue()
		if action := fsm.SweepAction(c.GetAction()); action != fsm.SweepCancel {
			v.Detail = action.String()
		} else if c.GetKill() {
			v.Detail = "kill"
		}
	case fsm.DeadRetried:
		v.Type = events.DeadRetried
		v.Count = result.Count
		v.Queue = command.GetRetryDead().GetQueue()
	case fsm.MemberChanged:
		v.Type, v.Member = events.MemberSet, ev.Name
		if command.GetRemoveMember() != nil {
			v.Type = events.MemberRemoved
		}
	case fsm.PushChanged:
		v.Type, v.Detail = events.PushRemoved, truncateText(ev.Name)
		if c := command.GetSetPush(); c != nil && !c.GetRemove() {
			v.Type = events.PushAdded
		}
	case fsm.LockChanged:
		v.Type = events.Unlocked
		if command.GetSetLock().GetLocked() {
			v.Type = events.Locked
		}
	case fsm.TokenSet:
		v.Type, v.Detail = events.TokenSet, ev.Name
		switch rights := command.GetSetToken().GetRights(); {
		case len(rights) > 0:
			v.Detail = truncateText(ev.Name + " may " + strings.Join(rights, " "))
		case command.GetLogin() != nil && result.Outcome == fsm.Accepted:
			v.Detail = truncateText(ev.Name + " signed in with " + strings.Join(command.GetLogin().GetClaims(), " "))
		case command.GetLogout() != nil:
			v.Detail += " logged out"
		}
	case fsm.IssuerSet:
		i := command.GetSetIssuer()
		v.Type = events.IssuerSet
		v.Detail = fmt.Sprintf("%s (rules: %d, keys: %d)", ev.Name, len(i.GetRules()), len(i.GetKeys()))
	case fsm.IssuerRemoved:
		v.Type, v.Detail = events.IssuerRemoved, ev.Name
	case fsm.TokenRemoved:
		v.Type, v.Detail = events.TokenRemoved, ev.Name
	case fsm.TokenExpired:
		v.Type, v.Detail = events.TokenExpired, ev.Name
	case fsm.LevelRaised:
		v.Type = events.LevelRaised
		v.Number = uint64(command.GetFinalize().GetLevel())
	}
}

// describeQueueChange returns the event type for a SetQueue command, and a list of the settings
// that it changes. c is nil if a tick has ended a pause.
func describeQueueChange(c *fsmpb.SetQueue) (events.Type, string) {
	if c == nil {
		return events.QueueResumed, "the pause has reached its end"
	}
	var words []string
	c.GetSettings().ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		words = append(words, describeSetting(f, v))
		return true
	})
	fields := (*fsmpb.QueueSettings)(nil).ProtoReflect().Descriptor().Fields()
	for _, n := range c.GetUnset() {
		if f := fields.ByNumber(protoreflect.FieldNumber(n)); f != nil {
			words = append(words, string(f.Name())+" unset")
		}
	}
	detail := truncateText(strings.Join(slices.Sorted(slices.Values(words)), ", "))
	switch {
	case c.Paused == nil || detail != "":
		return events.QueueSet, detail
	case c.GetResumeAt() != 0:
		return events.QueuePaused, "until " + time.Unix(0, c.GetResumeAt()).UTC().Format(time.RFC3339)
	case c.GetPaused():
		return events.QueuePaused, ""
	default:
		return events.QueueResumed, ""
	}
}

// describeScheduleChange returns the event type and the detail for a command that has changed a
// schedule.
func describeScheduleChange(command *fsmpb.Command) (events.Type, string) {
	switch {
	case command.GetDeleteSchedule() != nil:
		return events.ScheduleDeleted, ""
	case command.GetPauseSchedule().GetPaused(), command.GetRemoveToken() != nil, command.GetRemoveIssuer() != nil:
		return events.SchedulePaused, ""
	case command.GetPauseSchedule() != nil:
		return events.ScheduleResumed, ""
	default:
		c := command.GetSetSchedule()
		return events.ScheduleSet, truncateText(strings.TrimSpace(c.GetCron() + " " + c.GetTimeZone()))
	}
}

// truncateText shortens user-provided text to events.MaxErrorBytes bytes, without splitting a
// character.
func truncateText(s string) string {
	if len(s) <= events.MaxErrorBytes {
		return s
	}
	return fsm.Clip(s, events.MaxErrorBytes-len("…")) + "…"
}
