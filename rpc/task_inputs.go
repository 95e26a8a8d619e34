package rpc

import (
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
	out := new(taskraftv1.ListInputsResponse)
	var t *fsm.Task
	var known bool
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		t, known = m.Task(req.GetId())
		if t == nil {
			return
		}
		ids, convert := t.Inputs(after), toAPIInput
		if len(children) > 0 {
			ids, convert = slices.Values(children[after:]), toAPIChildInput
		}
		var page pageBudget
		for id := range ids {
			row := convert(m, t, id)
			if len(out.Inputs) == size || !page.add(row) {
				out.NextPageToken = encodePageToken(after, scope)
				return
			}
			out.Inputs = append(out.Inputs, row)
			after++
			if len(children) == 0 {
				after = id
			}
		}
	})
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case t == nil:
		return nil, s.explainRemovedTask(ctx, req.GetId(), taskNotFoundError(req.GetId(), known))
	}
	out.Position = s.position(pos)
	return out, nil
}

// The reasons why an input is unavailable.
const (
	inputDeleted   = "deleted"
	inputForbidden = "forbidden"
	inputTooLarge  = "too large"
)

// toAPIInput returns the API form of an input of t (a task that preceded t, such as a dependency),
// given the input's task id. It marks the input as unavailable if its record is gone, or if t may
// not read it.
func toAPIInput(m *fsm.Machine, t *fsm.Task, id uint64) *taskraftv1.Input {
	in, _ := m.Task(id)
	switch {
	case in == nil:
		return &taskraftv1.Input{Id: id, Unavailable: inputDeleted}
	case !m.MayRead(t, in):
		return &taskraftv1.Input{Id: id, Unavailable: inputForbidden}
	}
	out := toAPIInputOutcome(in)
	out.Payload = in.Payload
	out.PayloadBlob = in.Blobs().GetPayload()
	out.ContentType = in.ContentType
	return out
}

// toAPIChildInput returns the outcome of a child task of the workflow t, given the child's task id.
// It omits the child's payload, which the worker supplied and readers of t may not see. If the
// history of t holds the child's result as a blob, the result is returned even after the child's
// record is gone.
func toAPIChildInput(m *fsm.Machine, t *fsm.Task, id uint64) *taskraftv1.Input {
	done := t.Steps().Done
	i := slices.IndexFunc(done, func(s fsm.Step) bool { return s.Task == id })
	child, _ := m.Task(id)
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

// findInputOrChild returns the ListInputs entry for the task with the given id, which is either an
// input of t (such as a dependency) or a child task of t.
func findInputOrChild(m *fsm.Machine, t *fsm.Task, id uint64) *taskraftv1.Input {
	for next := range t.Inputs(id - 1) {
		if next == id {
			return toAPIInput(m, t, id)
		} else if next > id {
			break
		}
	}
	return toAPIChildInput(m, t, id)
}

// toAPIInputOutcome converts a task's state, result and error. If the task has been retried and is
// unfinished, the error is that of its last failed attempt.
func toAPIInputOutcome(t *fsm.Task) *taskraftv1.Input {
	out := &taskraftv1.Input{
		Id: t.ID, State: taskraftv1.TaskState(t.State), Queue: t.Queue, Kind: t.Kind,
		Result: t.Result, ResultBlob: t.Blobs().GetResult(), ResultContentType: t.ResultContentType, Error: t.Error, Reason: t.Reason,
	}
	for i := len(t.Ended) - 1; i >= 0 && out.Error == "" && !t.State.Terminal(); i-- {
		out.Error = t.Ended[i].Error
	}
	return out
}
