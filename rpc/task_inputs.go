package rpc

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ListInputs returns one page of a task's inputs, which are the tasks that preceded it, or of the
// child tasks that the request names.
func (s *Server) ListInputs(ctx context.Context, req *taskraftv1.ListInputsRequest) (*taskraftv1.ListInputsResponse, error) {
	var v violations
	v.checkID(req.GetId())
	size := v.parsePageSize(req.GetPageSize())
	scope := "inputs of " + strconv.FormatUint(req.GetId(), 10)
	after, ok := decodePageToken(req.GetPageToken(), scope) // the last input's id, or the number of children already returned
	children := req.GetChildren()
	if !ok || (len(children) > 0 && after > uint64(len(children))) {
		v.add("page_token", "not a page token for this list: start again without one")
	}
	if len(children) > maxPageSize {
		v.add("children", "got %d, want at most %d", len(children), maxPageSize)
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	var t *fsm.Task
	var known bool
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { t, known = m.Task(req.GetId()) })
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case t == nil:
		return nil, s.explainRemovedTask(ctx, req.GetId(), taskNotFoundError(req.GetId(), known))
	}
	ids, convert := t.Inputs(after), toAPIInput
	if len(children) > 0 {
		ids, convert = slices.Values(children[after:]), toAPIChildInput
	}
	out := &taskraftv1.ListInputsResponse{Position: s.position(pos)}
	var page pageBudget
	for id := range ids {
		row, err := s.readInput(ctx, t, id, convert)
		if err != nil {
			return nil, err
		}
		if len(out.Inputs) == size || !page.add(row) {
			out.NextPageToken = encodePageToken(after, scope)
			break
		}
		out.Inputs = append(out.Inputs, row)
		after++
		if len(children) == 0 {
			after = id
		}
	}
	return out, nil
}

// inputConverter returns the API form of the task id as t may see it. in is that task's record, or
// nil if the record is gone.
type inputConverter func(m *fsm.Machine, t *fsm.Task, id uint64, in *fsm.Task) *taskraftv1.Input

// readInput reads an input or a child task of t from the state or from the archive. The inputs of a
// failed task can be evicted, and stay in the archive when the task is retried.
func (s *Server) readInput(ctx context.Context, t *fsm.Task, id uint64, convert inputConverter) (row *taskraftv1.Input, _ error) {
	stale := leader.ReadOptions{Level: leader.Stale}
	_, err := s.node.Read(ctx, stale, func(m *fsm.Machine) {
		if in, _ := m.Task(id); in != nil {
			row = convert(m, t, id, in)
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	if row != nil {
		return row, nil
	}
	r, _, err := s.findTask(ctx, stale, id)
	if err != nil && (!isTaskMissing(err) || mayStillBeArchived(err)) {
		return nil, err
	}
	if r.WithoutPayload { // the record would look like an empty result
		r.Task = nil
	}
	if _, err := s.node.Read(ctx, stale, func(m *fsm.Machine) { row = convert(m, t, id, r.Task) }); err != nil {
		return nil, s.toStatus(err)
	}
	return row, nil
}

// The reasons why an input is unavailable.
const (
	inputDeleted   = "deleted"
	inputForbidden = "forbidden"
	inputTooLarge  = "too large"
)

// toAPIInput is the inputConverter for a task that preceded t, such as a dependency. It marks the
// input as unavailable if its record is gone, or if t may not read it.
func toAPIInput(m *fsm.Machine, t *fsm.Task, id uint64, in *fsm.Task) *taskraftv1.Input {
	out := &taskraftv1.Input{Id: id, Unavailable: inputDeleted}
	if in != nil {
		if !m.MayRead(t, in) {
			return &taskraftv1.Input{Id: id, Unavailable: inputForbidden}
		}
		out = toAPIInputOutcome(in)
		out.Payload = in.Payload
		out.PayloadBlob = in.Blobs().GetPayload()
		out.ContentType = in.ContentType
	}
	if t.Extras.Trigger != nil {
		showTrigger(out, t, in)
	}
	return out
}

// showTrigger makes the input of a callback describe the ending that has submitted the callback, although
// the task may have been retried or deleted since. in is the task's record, or nil.
func showTrigger(out *taskraftv1.Input, callback, in *fsm.Task) {
	ending := callback.Extras.Trigger
	out.State, out.Reason, out.Kind, out.RequestId = taskraftv1.TaskState(ending.State), ending.Reason, ending.Kind, ending.RequestId
	if in == nil || (in.State.Terminal() && in.FinishedAt <= callback.SubmittedAt) {
		return
	}
	out.Result, out.ResultBlob, out.ResultContentType, out.Error = nil, "", "", ""
	for _, attempt := range in.Ended {
		if attempt.At <= callback.SubmittedAt {
			out.Error = cmp.Or(attempt.Error, out.Error)
		}
	}
}

// toAPIChildInput is the inputConverter for a child task of the workflow t, and returns its outcome.
// It omits the child's payload, which the worker supplied and readers of t may not see. If the
// history of t holds the child's result as a blob, the result is returned even after the child's
// record is gone.
func toAPIChildInput(_ *fsm.Machine, t *fsm.Task, id uint64, child *fsm.Task) *taskraftv1.Input {
	done := t.Steps().Done
	i := slices.IndexFunc(done, func(s fsm.Step) bool { return s.Task == id })
	switch {
	case child == nil && i >= 0 && done[i].Blob != "" && !done[i].Omitted:
		return &taskraftv1.Input{Id: id, State: taskraftv1.TaskState_SUCCEEDED, ResultBlob: done[i].Blob, ResultContentType: done[i].ContentType}
	case child == nil:
		return &taskraftv1.Input{Id: id, Unavailable: inputDeleted}
	case child.Extras == nil || child.Extras.Follows != t.ID || i < 0:
		return &taskraftv1.Input{Id: id, Unavailable: inputForbidden}
	}
	return toAPIInputOutcome(child)
}

// toAPIInputOrChild is the inputConverter for a task that is either an input of t (such as a
// dependency) or a child task of t.
func toAPIInputOrChild(m *fsm.Machine, t *fsm.Task, id uint64, in *fsm.Task) *taskraftv1.Input {
	for next := range t.Inputs(id - 1) {
		if next == id {
			return toAPIInput(m, t, id, in)
		} else if next > id {
			break
		}
	}
	return toAPIChildInput(m, t, id, in)
}

// toAPIInputOutcome converts a task's state, result and error. If the task has been retried and is
// unfinished, the error is that of its last failed attempt.
func toAPIInputOutcome(t *fsm.Task) *taskraftv1.Input {
	out := &taskraftv1.Input{
		Id: t.ID, State: taskraftv1.TaskState(t.State), Queue: t.Queue, Kind: t.Kind, RequestId: t.RequestID,
		Result: t.Result, ResultBlob: t.Blobs().GetResult(), ResultContentType: t.ResultContentType, Error: t.Error, Reason: t.Reason,
	}
	for i := len(t.Ended) - 1; i >= 0 && out.Error == "" && !t.State.Terminal(); i-- {
		out.Error = t.Ended[i].Error
	}
	return out
}
