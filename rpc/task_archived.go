package rpc

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/archive"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// retryOfLabel is the label by which the copy of an archived task names it.
const retryOfLabel = "retry_of"

// archivedTask converts a record of the archive.
func archivedTask(r archive.Record, whole bool) *taskraftv1.Task {
	out := task(r.Task, whole)
	out.Archived, out.PayloadRemoved = true, r.WithoutPayload
	return out
}

// fromArchive returns a task that the table does not have, or the status that says why there is none.
// known is as in fsm.Machine.Task.
func (s *Server) fromArchive(ctx context.Context, id uint64, known bool) (archive.Record, error) {
	if !known {
		return archive.Record{}, s.unknownTask(ctx, id)
	}
	found, err := s.node.SearchArchive(ctx, archive.Query{Low: id, High: id, Limit: 1})
	switch {
	case err != nil:
		return archive.Record{}, s.statusOf(err)
	case len(found.Records) > 0:
		return found.Records[0], nil
	}
	if err := s.deletedError(ctx, id); err != nil {
		return archive.Record{}, err
	}
	if found.Incomplete {
		msg := refusals[fsm.Forgotten].message + "; " + incompleteArchive
		return archive.Record{}, statusError(codes.NotFound, reason.Forgotten, msg, map[string]string{"id": strconv.FormatUint(id, 10)})
	}
	return archive.Record{}, missing(id, true)
}

// hasOutcome reports whether a record can answer a wait. A success whose result was removed would pass for a
// success with an empty result.
func hasOutcome(r archive.Record) bool { return !r.WithoutPayload || r.State != fsm.Succeeded }

// lookUp returns a task of the table or of the archive, or the status that says why there is none.
func (s *Server) lookUp(ctx context.Context, o leader.ReadOptions, id uint64) (r archive.Record, archived bool, err error) {
	var known bool
	if _, err := s.node.Read(ctx, o, func(m *fsm.Machine) { r.Task, known = m.Task(id) }); err != nil {
		return r, false, s.statusOf(err)
	}
	if r.Task != nil {
		return r, false, nil
	}
	r, err = s.fromArchive(ctx, id, known)
	return r, err == nil, err
}

// deletion returns the command that deletes a task wherever it is, or will be when the command is applied.
// If this master lacks a part of the archive, the task may be in that of the others.
func (s *Server) deletion(ctx context.Context, id uint64) (*fsmpb.Delete, error) {
	d := &fsmpb.Delete{Tasks: []uint64{id}}
	var t *fsm.Task
	var on bool
	look := func(m *fsm.Machine) {
		t, _ = m.Task(id)
		on = m.ArchiveFor() > 0
	}
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, look); err != nil || !on {
		return d, err
	}
	if t == nil {
		found, err := s.node.SearchArchive(ctx, archive.Query{Low: id, High: id, Limit: 1})
		if d.Archived = found.Incomplete; err != nil || len(found.Records) == 0 {
			return d, err
		}
		t = found.Records[0].Task
		targets, err := s.archivedTargets(ctx, t)
		if d.Tasks = append(d.Tasks, targets...); err != nil {
			return d, err
		}
	}
	d.Archived, d.RequestId = true, t.RequestID
	return d, nil
}

// archivedTargets returns the ids of an archived broadcast's targets, and none for any other task.
func (s *Server) archivedTargets(ctx context.Context, of *fsm.Task) (ids []uint64, err error) {
	if of.Extras == nil || of.Extras.Broadcast == nil {
		return nil, nil
	}
	q := archive.Query{
		Low: of.ID + 1, High: 1<<64 - 1, Filter: &fsmpb.TaskFilter{Queue: of.Queue, Until: of.FinishedAt + 1}, For: searchFor,
		Match: func(t *fsm.Task) bool {
			return t.Extras != nil && t.Extras.Target != nil && t.Extras.Target.Broadcast == of.ID
		},
	}
	for q.High >= q.Low {
		found, err := s.node.SearchArchive(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, r := range found.Records {
			ids = append(ids, r.ID)
		}
		q.High = found.Low - 1
	}
	return ids, nil
}

// hasArchived reports whether the archive may have tasks of a queue by the time a command is applied.
func (s *Server) hasArchived(ctx context.Context, queue string) (bool, error) {
	var on, exists bool
	look := func(m *fsm.Machine) { on, exists = m.ArchiveFor() > 0, m.Queue(queue) != nil }
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, look); err != nil || !on || exists {
		return on, err
	}
	found, err := s.node.SearchArchive(ctx, archive.Query{High: 1<<64 - 1, Filter: &fsmpb.TaskFilter{Queue: queue}, Limit: 1})
	return len(found.Records) > 0 || found.Incomplete, err
}

// retryArchived submits a copy of an archived task.
func (s *Server) retryArchived(ctx context.Context, cmd *fsmpb.Command, req *taskraftv1.RetryTaskRequest, r archive.Record) (*taskraftv1.RetryTaskResponse, error) {
	if err := copyable(req, r); err != nil {
		return nil, err
	}
	var v violations
	specs := []*fsmpb.TaskSpec{s.spec(&v, "", copyOf(req, r))}
	if err := v.err(); err != nil {
		return nil, err
	}
	s.namePrograms(specs...)
	cmd.Kind = &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}
	res, pos, err := s.submit(ctx, cmd)
	if err != nil {
		return nil, err
	}
	if existing(res, 0) {
		meta := map[string]string{"id": strconv.FormatUint(r.ID, 10)}
		return nil, keyHeldBy(res.IDs[0], waitOrCancel, meta)
	}
	id := r.ID // without ids this repeats a call that retried the task while it was in the table
	if len(res.IDs) > 0 {
		id = res.IDs[0]
	}
	now, archived, err := s.lookUp(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	out := &taskraftv1.RetryTaskResponse{Task: &taskraftv1.Task{Id: id}, Position: s.position(pos)}
	if archived {
		out.Task = archivedTask(now, true)
	} else if err == nil {
		out.Task = task(now.Task, true)
	}
	return out, nil
}

// copyable rejects the retries that a copy cannot stand in for.
func copyable(req *taskraftv1.RetryTaskRequest, r archive.Record) error {
	x, why := r.Extras, ""
	if x == nil {
		x = new(fsm.TaskExtras)
	}
	done := r.Steps().Done
	first := slices.IndexFunc(done, func(s fsm.Step) bool { return s.Kind != fsm.StepSignal })
	meta := map[string]string{"id": strconv.FormatUint(r.ID, 10)}
	switch to := req.GetChanges().GetQueue(); {
	case r.State == fsm.Succeeded:
		return statusError(codes.FailedPrecondition, reason.NotTerminal, fmt.Sprintf("task %d is SUCCEEDED: only DEAD or CANCELLED tasks can be retried", r.ID), meta)
	case x.Broadcast != nil || x.Target != nil:
		why = "is a broadcast or one of its targets: submit it again"
	case x.ReplacedBy != 0:
		why = fmt.Sprintf("was replaced by task %d, whose newer payload must be the last to run", x.ReplacedBy)
	case r.WithoutPayload && req.Payload == nil:
		why = "its payload was not kept: give one with the retry"
	case r.ContentType == fsm.SealedType && req.Payload == nil && to != "" && to != r.Queue:
		why = "has an encrypted payload, which cannot be decrypted in another queue: submit it again there"
	case r.ContentType == fsm.SealedType && req.Payload != nil && req.ContentType == nil:
		return violated("content_type", "missing: the task's payload is encrypted, so encrypt the new one too, and give its content type")
	case first >= 0 && req.GetFromStep() != done[first].Name:
		why = fmt.Sprintf("a copy would repeat all of its workflow steps: to accept that, retry it from its first step %s", quoted(done[first].Name))
	case first < 0 && r.HasSteps && req.GetFromStep() == "":
		why = "a copy would repeat all of its workflow steps: to accept that, retry it from its first step"
	case (len(x.After) > 0 || x.Follows != 0 || x.FollowsBatch != 0) && !req.GetAtOnce():
		why = "a copy would have no link to the tasks that came before it, nor their results: to accept that, retry it with at_once (--at-once)"
	default:
		return nil
	}
	return statusError(codes.FailedPrecondition, reason.NotChangeable, fmt.Sprintf("task %d is archived, and %s", r.ID, why), meta)
}

// copyOf returns the options of an archived task, with the changes of its retry.
func copyOf(req *taskraftv1.RetryTaskRequest, r archive.Record) *taskraftv1.TaskSpec {
	spec, c := task(r.Task, true).GetSpec(), req.GetChanges()
	spec.RequestId, spec.After, spec.AfterPolicy = "", nil, 0
	if r.QueueRetain {
		spec.Retain = nil
	}
	if len(spec.Labels) < maxLabels {
		labels := map[string]string{}
		maps.Copy(labels, spec.Labels)
		labels[retryOfLabel], spec.Labels = strconv.FormatUint(r.ID, 10), labels
	}
	if req.Payload != nil {
		spec.Payload = req.Payload
	}
	if req.ContentType != nil {
		spec.ContentType = req.GetContentType()
	}
	if c == nil {
		return spec
	}
	if c.Queue != nil {
		spec.Queue = c.GetQueue()
	}
	if c.Priority != nil {
		spec.Priority = c.Priority
	}
	if c.MaxAttempts != nil {
		spec.MaxAttempts = c.MaxAttempts
	}
	if c.Timeout != nil {
		spec.Timeout = c.Timeout
	}
	switch start := c.GetStart().(type) {
	case *taskraftv1.TaskChanges_Delay:
		spec.Start = &taskraftv1.TaskSpec_Delay{Delay: start.Delay}
	case *taskraftv1.TaskChanges_RunAt:
		spec.Start = &taskraftv1.TaskSpec_RunAt{RunAt: start.RunAt}
	}
	return spec
}

// ReadArchive yields the tasks that match a filter from a directory with the files of an archive, newest
// first. It needs no master. An invalid filter is a status, as from ListTasks.
func ReadArchive(ctx context.Context, dir, filter string) iter.Seq2[*taskraftv1.Task, error] {
	return func(yield func(*taskraftv1.Task, error) bool) {
		var v violations
		f := v.filter(filter)
		a, err := archive.OpenReadOnly(dir)
		if v.err() != nil {
			err = v.err()
		}
		q := archive.Query{High: 1<<64 - 1, Filter: f.TaskFilter, UniqueKey: f.unique, Match: f.matcher(), Limit: 10 * maxPage, For: searchFor}
		incomplete := false
		for err == nil && q.High > 0 {
			var found archive.Found
			found, err = a.Search(ctx, q)
			for _, r := range found.Records {
				if !yield(archivedTask(r, true), nil) {
					return
				}
			}
			q.High, incomplete = max(found.Low, 1)-1, incomplete || found.Incomplete
		}
		if err == nil && incomplete {
			err = fmt.Errorf("%s has damaged files: the tasks of their damaged blocks are missing", dir)
		}
		if err != nil {
			yield(nil, err)
		}
	}
}
