package rpc

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// retryOfLabel is set on the copy of an archived task. Its value is the id of the original task.
const retryOfLabel = "retry_of"

// retryAsCopy retries an archived task by submitting a copy of it as a new task. It is used below
// feature level 6, where an archived record cannot be loaded back into the state.
func (s *Server) retryAsCopy(ctx context.Context, cmd *fsmpb.Command, req *taskraftv1.RetryTaskRequest, r archive.Record) (*taskraftv1.RetryTaskResponse, error) {
	if err := checkCopyable(req, r); err != nil {
		return nil, err
	}
	var v violations
	spec := specForRetryCopy(req, r)
	specs := []*fsmpb.TaskSpec{s.parseSpec(&v, "", spec)}
	if err := v.err(); err != nil {
		return nil, err
	}
	s.finalizeSpecs(specs...)
	cmd.Kind = &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}
	// The copy of a child task stays in its fan-out (a group of children with a concurrency limit),
	// so that the limit also holds after a retry (S37).
	if x := r.Extras; x != nil && x.FanOut != nil && s.hasFeatureLevel(ctx, feature.Cascades) {
		cmd.GetSubmit().FanOut = &fsmpb.FanOutPlace{Caller: x.Follows, Group: x.FanOut.Group, Limit: x.FanOut.Limit}
	}
	if s.hasFeatureLevel(ctx, feature.CopyOwners) {
		cmd.GetSubmit().Maker = new(r.Maker)
		// At this feature level the copy belongs to the caller, who can then read its callbacks. The
		// caller therefore needs the permission to operate or to submit in their queues.
	} else if call := tokenCallFrom(ctx); call != nil {
		callbacks := slices.DeleteFunc(slices.Concat(spec.GetOnSuccess(), spec.GetOnDead()), func(c *taskraftv1.TaskSpec) bool {
			return call.Caller().May(rights.Operate, queueOrDefault(c.GetQueue()))
		})
		if err := checkSubmitRoles(call, callbacks); err != nil {
			return nil, err
		}
	}
	trace := s.startSubmitTrace(ctx)
	trace.setContexts([]*taskraftv1.TaskSpec{spec}, specs)
	res, pos, err := s.submit(ctx, cmd)
	trace.end(res, err)
	if err != nil {
		return nil, err
	}
	if isExisting(res, 0) {
		meta := map[string]string{"id": strconv.FormatUint(r.ID, 10)}
		return nil, keyHeldError(res.IDs[0], waitOrCancelAdvice, meta)
	}
	// The result has no ids if this call repeats an earlier one that retried the task itself,
	// before it was archived. The task then keeps its own id.
	id := r.ID
	if len(res.IDs) > 0 {
		id = res.IDs[0]
	}
	current, archived, err := s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	out := &taskraftv1.RetryTaskResponse{Task: &taskraftv1.Task{Id: id}, Position: s.position(pos)}
	if archived {
		out.Task = toAPIArchivedTask(current, true)
	} else if err == nil {
		out.Task = toAPITask(current.Task, true)
	}
	return out, nil
}

// checkCopyable returns an error if an archived task cannot be retried by submitting a copy of it.
// That is the case if the copy would lack something that the original had, such as its attachments,
// workflow steps or dependencies.
func checkCopyable(req *taskraftv1.RetryTaskRequest, r archive.Record) error {
	x, done := r.Extras, r.Steps().Done
	first := slices.IndexFunc(done, func(s fsm.Step) bool { return s.Kind != fsm.StepSignal })
	switch {
	case len(r.Blobs().GetAttachments()) > 0:
		return cannotRetryError(r.ID, "its files were not kept: submit it again")
	case r.Blobs().GetPayload() != "" && req.Payload == nil:
		return cannotRetryError(r.ID, payloadNotKeptMessage)
	case r.HasRestarted() && req.Payload == nil && !req.GetAtOnce():
		return cannotRetryError(r.ID, "a copy would repeat all of its rounds since the first payload: give the retry the payload to continue with")
	case first >= 0 && req.GetFromStep() != done[first].Name:
		return cannotRetryError(r.ID, "a copy would repeat all of its workflow steps: to accept that, retry it from its first step "+quoted(done[first].Name))
	case x != nil && (len(x.After) > 0 || x.Follows != 0 || x.FollowsBatch != 0) && !req.GetAtOnce():
		return cannotRetryError(r.ID, "a copy would have no link to the tasks that came before it, nor their results: to accept that, retry it with at_once (--at-once)")
	}
	return nil
}

// specForRetryCopy returns the spec for the copy of an archived task, with the changes of the retry
// applied.
func specForRetryCopy(req *taskraftv1.RetryTaskRequest, r archive.Record) *taskraftv1.TaskSpec {
	spec, c := toAPITask(r.Task, true).GetSpec(), req.GetChanges()
	spec.RequestId = ""
	spec.After = nil
	spec.AfterPolicy = 0
	if r.QueueRetain {
		spec.Retain = nil
	}
	if len(spec.Labels) < maxLabels {
		labels := map[string]string{}
		maps.Copy(labels, spec.Labels)
		labels[retryOfLabel], spec.Labels = strconv.FormatUint(r.ID, 10), labels
	}
	if req.Payload != nil {
		spec.Payload, spec.PayloadBlob = req.Payload, req.PayloadBlob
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
