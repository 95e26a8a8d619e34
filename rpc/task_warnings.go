package rpc

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Some valid calls drop a task or change when it runs, which their callers rarely intend. Such a
// call succeeds, and its response has a warning that names the remedy. The warnings of a submit
// contain no key and no ID, so a client can log each distinct text once.

const (
	sharedKeysRemedy = "all kinds and queues share the unique keys, so put the kind into the key"
	keepStartRemedy  = "to keep the original start time, retry with keep_start (--keep-start)"
	// maxTasksCheckedForWarning limits how many tasks a bulk retry reads to find out whether it
	// starts any of them before they were due.
	maxTasksCheckedForWarning = 2000
	// maxUsualDelay is the longest delay that causes no warning: a leap year, plus a day for
	// daylight saving time. A longer delay is often in the wrong unit.
	maxUsualDelay = 367 * 24 * time.Hour
)

// warnOfEarlyExpiry warns of a task whose expires_in passes before its start time.
func (v *violations) warnOfEarlyExpiry(spec *fsmpb.TaskSpec) {
	delay := spec.Delay
	if spec.RunAt != 0 {
		delay = spec.RunAt - time.Now().UnixNano()
	}
	if spec.AtLatest != 0 {
		delay = min(delay, spec.AtLatest)
	}
	if delay >= spec.ExpiresIn {
		v.warn(describeTask(spec.Kind, spec.Queue) + " expires before it is due, and will not run: expires_in counts from the submit, so add the delay to it")
	}
}

// warnIfPostponedPastDeadline warns of an updated or retried task that expires, or reaches its deadline, before its start time.
func (v *violations) warnIfPostponedPastDeadline(t *taskraftv1.Task) {
	if t.GetState() != taskraftv1.TaskState_SCHEDULED {
		return
	}
	due := t.GetEligibleTime().AsTime()
	expires := t.GetExpireTime() != nil && t.GetAttempts() == 0 && !t.GetExpireTime().AsTime().After(due)
	if expires || (t.GetDeadlineTime() != nil && !t.GetDeadlineTime().AsTime().After(due)) {
		v.warn(fmt.Sprintf("task %d will not run, because it reaches its expires_in or deadline before it is due: "+
			"choose an earlier time, or submit a new task", t.GetId()))
	}
}

func describeTask(kind, queue string) string {
	return fmt.Sprintf("a task of kind %s in queue %s", quoted(kind), queue)
}

// describeUniqueKeyHolder is describeTask for the task that holds a unique key. It omits the kind and queue
// if the caller may not see that task.
func describeUniqueKeyHolder(ctx context.Context, holder *fsm.Task) string {
	if !canSeeTask(ctx, holder) {
		return "a task of another kind or queue"
	}
	return describeTask(holder.Kind, holder.Queue)
}

// readForWarnings reads this master's state. If that fails, only a warning is lost, so the call continues.
func (s *Server) readForWarnings(ctx context.Context, read func(*fsm.Machine)) {
	_, _ = s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, read)
}

// warnOfKeyCollisions warns of tasks that were dropped because a task of another kind or queue
// holds their unique key. Call it after the submit.
func (s *Server) warnOfKeyCollisions(ctx context.Context, v *violations, specs []*fsmpb.TaskSpec, res fsm.Result) {
	var dropped []int
	for i, outcome := range res.Outcomes {
		if outcome == fsm.Existing && specs[i].UniqueKey != "" {
			dropped = append(dropped, i)
		}
	}
	if len(dropped) == 0 {
		return
	}
	s.readForWarnings(ctx, func(m *fsm.Machine) {
		for _, i := range dropped {
			spec := specs[i]
			holder, _ := m.Task(res.IDs[i])
			if holder == nil || (spec.RequestId != "" && m.TaskOfRequest(spec.RequestId) == holder.ID) {
				// There is no collision if the task is gone, or if this submit is a repeat that has
				// found its own task. That task may have been moved to another queue since.
				continue
			}
			if holder.Kind != spec.Kind || holder.Queue != spec.Queue {
				v.warn(fmt.Sprintf("%s was not submitted, because %s has its unique key: %s",
					describeTask(spec.Kind, spec.Queue), describeUniqueKeyHolder(ctx, holder), sharedKeysRemedy))
			}
		}
	})
}

// warnIfReplacingOtherKind warns of debounced tasks that replace a task of another kind. Call it before
// the submit.
func (s *Server) warnIfReplacingOtherKind(ctx context.Context, v *violations, specs []*fsmpb.TaskSpec) {
	if !slices.ContainsFunc(specs, (*fsmpb.TaskSpec).GetReplace) {
		return
	}
	s.readForWarnings(ctx, func(m *fsm.Machine) {
		for _, spec := range specs {
			if !spec.Replace {
				continue
			}
			if holder, _ := m.Task(m.TaskOfUniqueKey(spec.UniqueKey)); holder != nil && holder.Kind != spec.Kind {
				v.warn(fmt.Sprintf("%s has replaced %s with the same unique key: %s",
					describeTask(spec.Kind, spec.Queue), describeUniqueKeyHolder(ctx, holder), sharedKeysRemedy))
			}
		}
	})
}

// setsStartTime reports whether c, the changes that a retry makes to a task, specify when the task
// starts. c may be nil.
func setsStartTime(c *fsmpb.Change) bool {
	return c != nil && (c.Delay != nil || c.RunAt != 0 || c.KeepStart)
}

// warnIfRetryStartsEarly warns of tasks that a bulk retry starts before they were due. Call it before
// the retry.
func (s *Server) warnIfRetryStartsEarly(ctx context.Context, v *violations, filter *fsmpb.TaskFilter) {
	checked := 0
	early := 0
	now := s.node.Now()
	s.readForWarnings(ctx, func(m *fsm.Machine) {
		for t := range m.Find(filter, 0) {
			checked++
			if checked > maxTasksCheckedForWarning {
				return
			}
			if fsm.StartsEarlyOnRetry(t, now) {
				early++
			}
		}
	})
	switch complete := checked <= maxTasksCheckedForWarning; {
	case complete && early > 0:
		v.warn(fmt.Sprintf("the retry starts %d of these tasks now, before they are due: %s", early, keepStartRemedy))
	case early > 0:
		v.warn(fmt.Sprintf("the retry starts at least %d of these tasks now, before they are due: %s", early, keepStartRemedy))
	case !complete && slices.Contains(filter.States, uint32(fsm.Cancelled)):
		v.warn("the retry starts all of these tasks now, even if they are due later: " + keepStartRemedy)
	}
}
