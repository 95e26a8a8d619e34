package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// UpdateTask changes a waiting task.
func (s *Server) UpdateTask(ctx context.Context, req *taskraftv1.UpdateTaskRequest) (*taskraftv1.UpdateTaskResponse, error) {
	var v violations
	v.checkID(req.GetId())
	change := s.parseUpdateChanges(&v, req.GetChanges())
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	cmd.Kind = &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: []uint64{req.GetId()}, Change: change}}
	_, t, pos, err := s.proposeForTask(ctx, cmd, req.GetId())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.UpdateTaskResponse{Task: t, Position: pos, Warnings: v.warnings}, nil
}

// UpdateTasks changes all waiting tasks that match a filter. With validate_only, it only counts
// them.
func (s *Server) UpdateTasks(ctx context.Context, req *taskraftv1.UpdateTasksRequest) (*taskraftv1.UpdateTasksResponse, error) {
	var v violations
	filter := v.parseUpdateFilter(req.GetFilter())
	change := s.parseUpdateChanges(&v, req.GetChanges())
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	r, err := s.startSweep(ctx, cmd, filter, &fsmpb.Sweep{Action: uint32(fsm.SweepUpdate), Change: change}, req.GetValidateOnly())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.UpdateTasksResponse{Sweep: r.id, Count: r.count, ScheduledFor: r.scheduledFor, Position: r.position}, nil
}

// RetryTasks retries all tasks that match a filter. With validate_only, it only counts them.
func (s *Server) RetryTasks(ctx context.Context, req *taskraftv1.RetryTasksRequest) (*taskraftv1.RetryTasksResponse, error) {
	var v violations
	filter := v.parseRetryFilter(req.GetFilter())
	retry := &fsmpb.Sweep{Action: uint32(fsm.SweepRetry), Change: s.parseChanges(&v, req.GetChanges()), Dependents: s.retriesDependents(ctx, req.Dependents)}
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	unresolved := *filter
	unresolved.TaskFilter = proto.CloneOf(filter.TaskFilter)
	var err error
	if retry.What, err = s.resolveSweepFilter(ctx, filter, leader.ReadOptions{}); err != nil {
		return nil, err
	}
	each := &taskraftv1.RetryTaskRequest{Changes: req.GetChanges(), Dependents: req.Dependents}
	archived := evictedRetry{filter: &unresolved, inState: retry.What, each: each, start: time.Now()}
	r, err := s.startSweep(ctx, cmd, filter, retry, req.GetValidateOnly())
	if err != nil {
		return nil, err
	}
	more, err := s.retryEvicted(ctx, archived, req.GetValidateOnly())
	if err != nil {
		return nil, err
	}
	if more.workflows > 0 && !req.GetValidateOnly() {
		v.warnings = append(v.warnings, fmt.Sprintf(
			"workflows that need archived child tasks (%d) have been retried separately, although the bulk operation counts them as skipped", more.workflows))
	}
	return &taskraftv1.RetryTasksResponse{Sweep: r.id, Count: r.count + more.evicted, Position: r.position, Warnings: append(v.warnings, more.warnings...)}, nil
}

// parseUpdateFilter parses the filter of a bulk update.
func (v *violations) parseUpdateFilter(s string) *taskFilter {
	f := v.parseFilterForStates(s, waitingStates, waitingStates, "want SCHEDULED or READY: only waiting tasks can be updated")
	if f.selectsDeadGroup() {
		v.add("filter", "error= selects DEAD tasks, which cannot be updated: retry them with changes instead, or add scheduled_for=retry to select retrying tasks")
	}
	return f
}

// parseRetryFilter parses the filter of a bulk retry.
func (v *violations) parseRetryFilter(s string) *taskFilter {
	failed := []uint32{uint32(fsm.Dead), uint32(fsm.Cancelled)}
	return v.parseFilterForStates(s, failed, failed[:1], "want DEAD or CANCELLED: no other task can be retried")
}

// parseFilterForStates parses the filter of a bulk operation that applies only to the allowed
// states. A filter without a state term gets defaults. rule is the error message for any other
// state.
func (v *violations) parseFilterForStates(s string, allowed, defaults []uint32, rule string) *taskFilter {
	f := v.parseFilter(s)
	if strings.TrimSpace(s) == "" {
		v.add("filter", "missing: want at least one term; id>=1 means all tasks")
	}
	for _, state := range f.States {
		if !slices.Contains(allowed, state) {
			v.add("filter", "state %s: %s", fsm.State(state), rule)
		}
	}
	if len(f.States) == 0 {
		f.States = defaults
	}
	return f
}

// parseChanges validates and converts changes to a task's options. It returns nil if there are
// none.
func (s *Server) parseChanges(v *violations, in *taskraftv1.TaskChanges) *fsmpb.Change {
	if proto.Size(in) == 0 {
		return nil
	}
	out := &fsmpb.Change{
		Queue:       in.Queue,
		Priority:    v.checkPriority("changes.priority", in.Priority),
		MaxAttempts: v.positive("changes.max_attempts", in.MaxAttempts, tasklimit.MinMaxAttempts, tasklimit.MaxMaxAttempts),
	}
	if in.Queue != nil {
		v.checkQueueName("changes.queue", in.GetQueue())
	}
	if d := in.GetTimeout(); d != nil {
		out.Timeout = new(v.duration("changes.timeout", d, tasklimit.MinTimeout, tasklimit.MaxTimeout))
	}
	switch start := in.GetStart().(type) {
	case *taskraftv1.TaskChanges_Delay:
		out.Delay = new(v.parseDelay("changes.delay", start.Delay))
	case *taskraftv1.TaskChanges_RunAt:
		out.RunAt = s.node.ToStateTime(v.parseRunAt("changes.run_at", start.RunAt))
	case *taskraftv1.TaskChanges_KeepStart:
		switch {
		case !start.KeepStart:
			out.Delay = new(int64(0))
		case s.isBelowLevel(v, feature.KeptTimes):
			out.KeepStart = true
		case proto.Size(out) == 0: // every retry keeps the start time, even that of a broadcast, which allows no change
			return nil
		}
	}
	return out
}

// parseUpdateChanges is parseChanges for an update, which must have at least one change.
func (s *Server) parseUpdateChanges(v *violations, in *taskraftv1.TaskChanges) *fsmpb.Change {
	if _, ok := in.GetStart().(*taskraftv1.TaskChanges_KeepStart); ok {
		if in.GetKeepStart() {
			v.add("changes.keep_start", "allowed only in a retry: an update keeps the start time anyway")
			return nil
		}
		in.Start = nil
	}
	out := s.parseChanges(v, in)
	if out == nil {
		v.add("changes", "nothing is set: want queue, priority, delay, run_at, timeout or max_attempts")
	}
	return out
}

// parseRetryChanges is parseChanges for a retry, which may also have a new payload.
func (s *Server) parseRetryChanges(v *violations, req *taskraftv1.RetryTaskRequest) *fsmpb.Change {
	out := s.parseChanges(v, req.GetChanges())
	if req.Payload == nil && req.PayloadBlob != "" {
		req.Payload = []byte{} // from here on, a non-nil Payload means an inline payload or a blob
	}
	if req.Payload == nil {
		if req.ContentType != nil {
			v.add("content_type", "given without a payload")
		}
		return out
	}
	s.checkValue(v, "payload", req.Payload, req.PayloadBlob, s.cfg.MaxPayload)
	v.text("content_type", req.GetContentType(), tasklimit.MaxContentType)
	if out == nil {
		out = new(fsmpb.Change)
	}
	out.Payload = req.Payload
	out.PayloadBlob = req.PayloadBlob
	out.ContentType = req.ContentType
	return out
}

// checkNewPayload validates a new payload against its task. If the task runs a command line, it
// also sets c.Program to the program that the payload names.
//
// It looks the task up before the retry is proposed, and the two need not be atomic, because a
// task's kind can change only before its first start.
func (s *Server) checkNewPayload(ctx context.Context, id uint64, c *fsmpb.Change) error {
	r, _, err := s.findTask(ctx, leader.ReadOptions{Level: leader.Linearizable}, id)
	if err != nil && !isTaskMissing(err) {
		return err
	}
	t := r.Task
	if t != nil && t.ContentType == fsm.SealedType && c.ContentType == nil {
		return invalidFieldError("content_type", "missing: the task's payload is encrypted, so encrypt the new one too, and give its content type")
	}
	if t != nil {
		spec := &fsmpb.TaskSpec{Kind: t.Kind, Payload: c.Payload, ContentType: t.ContentType}
		if c.ContentType != nil {
			spec.ContentType = *c.ContentType
		}
		if t.Kind == fsm.KindCommand && spec.ContentType != fsm.SealedType && c.PayloadBlob == "" {
			if _, err := cmdpayload.Parse(c.Payload); err != nil {
				return invalidFieldError("payload", fmt.Sprintf(`task %d runs a command, so want JSON such as {"argv": ["echo", "hi"]}, or the command after -- on the command line (%v)`, id, err))
			}
		}
		s.finalizeSpecs(spec)
		c.Program = spec.Program
	}
	return nil
}

// unchangeableMessage explains why a task cannot be changed. It reads the task after the command
// was rejected.
func (s *Server) unchangeableMessage(ctx context.Context, cmd *fsmpb.Command, id uint64) string {
	var t *fsm.Task
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { t, _ = m.Task(id) })
	switch change := cmp.Or(cmd.GetUpdate().GetChange(), cmd.GetRetry().GetChange()); {
	case err != nil || t == nil:
	case t.Extras != nil && (t.Extras.Broadcast != nil || t.Extras.Target != nil):
		return fmt.Sprintf("task %d is a broadcast or one of its targets, which cannot be changed: cancel it and submit it again", id)
	case t.ContentType == fsm.SealedType && change.Queue != nil && *change.Queue != t.Queue:
		return fmt.Sprintf("task %d has an encrypted payload, which cannot be decrypted in another queue: submit it again there", id)
	case t.Steps().Parked:
		return fmt.Sprintf("task %d is a workflow that waits in a step, so its start time cannot be changed: its other options can", id)
	case t.State == fsm.Dead || t.State == fsm.Cancelled:
		return fmt.Sprintf("task %d is %s: only SCHEDULED or READY tasks can be updated, but a retry takes the same changes", id, t.State)
	case t.State != fsm.Scheduled && t.State != fsm.Ready:
		return fmt.Sprintf("task %d is %s: only SCHEDULED or READY tasks can be updated", id, t.State)
	}
	return outcomeStatuses[fsm.NotChangeable].message
}
