package rpc

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// addRelations adds a task's dependencies and follow-ups to out. withContent is passed to
// toAPIFollowUps.
func addRelations(out *taskraftv1.TaskSpec, x *fsm.TaskExtras, withContent bool) {
	for _, p := range x.After {
		out.After = append(out.After, p.Task)
	}
	if x.AfterRun {
		out.AfterPolicy = taskraftv1.AfterPolicy_AFTER_RUN
	}
	out.OnSuccess, out.OnDead = toAPIFollowUps(x.OnSuccess, withContent), toAPIFollowUps(x.OnDead, withContent)
}

// toAPIFollowUps converts the specs of follow-ups. Without withContent, as in lists, it omits their
// payloads and options.
func toAPIFollowUps(in []*fsmpb.TaskSpec, withContent bool) []*taskraftv1.TaskSpec {
	var out []*taskraftv1.TaskSpec
	for _, s := range in {
		if withContent {
			out = append(out, toAPISpec(s))
			continue
		}
		out = append(out, &taskraftv1.TaskSpec{Queue: s.GetQueue(), Kind: s.GetKind(), ContentType: s.GetContentType()})
	}
	return out
}

// followUpError marks the error of a completion that is rejected only because of its follow-ups.
type followUpError struct{ error }

func (e followUpError) Unwrap() error { return e.error }

// authorizeFollowUps checks that a worker may submit the follow-ups of a completion. The role is
// required for this report only, so a worker that loses it later stays connected.
func (s *Server) authorizeFollowUps(ctx context.Context, c *taskraftv1.Completion) error {
	call := tokenCallFrom(ctx)
	if call == nil || len(c.GetFollowUp()) == 0 {
		return nil
	}
	if err := checkSubmitRoles(call.Caller(), c.GetFollowUp()); err != nil {
		return followUpError{s.toStatus(err)}
	}
	return nil
}

// withPinnedToken returns a context that keeps the current revision of the caller's token, so its
// commands are rejected if the token changes from now on. Check permissions after this call,
// because they are not checked again.
func withPinnedToken(ctx context.Context) context.Context {
	return leader.WithToken(ctx, leader.TokenFromContext(ctx))
}

// toPermanentFailure converts a completion with rejected follow-ups to a failure that is not
// retried. On a stream, an error would instead make the worker reattach and send the same report
// forever.
func (s *Server) toPermanentFailure(c *taskraftv1.Completion, e followUpError) (*fsmpb.Failure, error) {
	return s.parseFailure(&taskraftv1.Failure{
		Task: c.GetTask(), Fence: c.GetFence(), Error: status.Convert(e.error).Message(), Permanent: true,
		Result: c.GetResult(), ContentType: c.GetContentType(),
	})
}

// followUpDigest adds follow-ups to the digest of a completion, which is bound to its fencing
// token.
func followUpDigest(sum uint64, specs []*fsmpb.TaskSpec) uint64 {
	for _, spec := range specs {
		sum = digestParts(strconv.AppendUint(nil, sum, 16), strconv.AppendUint(nil, specDigest(fsm.AppendSpec, spec), 16))
	}
	return sum
}

// missingParentError returns an error that names the first task with a dependency that does not
// exist. first is the index within the call or batch of the command's first task.
func missingParentError(res fsm.Result, first int) error {
	for i, o := range res.Outcomes {
		if o == fsm.NoParent {
			item := strconv.Itoa(first + i)
			parent := strconv.FormatUint(res.IDs[i], 10)
			return statusError(codes.NotFound, reason.ParentNotFound, "tasks["+item+"].after: there is no task "+parent,
				map[string]string{"item": item, "id": parent})
		}
	}
	return statusError(codes.InvalidArgument, reason.InvalidField, "after_items: a task depends on a position that is not in the batch",
		map[string]string{"field": "after_items"})
}

// blockedSubmitError returns the error for a call or batch that was rejected entirely because of
// the task at index. Either that task's queue is full, or task id holds its unique key. An id of 0
// stands for an earlier task of the same batch.
func blockedSubmitError(o fsm.Outcome, index int, id uint64, queue string) error {
	r := outcomeStatuses[o]
	item := strconv.Itoa(index)
	meta := map[string]string{"item": item, "queue": queue}
	field := "tasks[" + item + "].queue"
	msg := field + ": " + r.message
	if o == fsm.UniqueKeyTaken {
		field = "tasks[" + item + "].unique_key"
		msg = field + ": an earlier task in the batch has the same key"
		if id != 0 {
			meta["id"] = strconv.FormatUint(id, 10)
			msg = field + ": the unfinished task " + meta["id"] + " has the same key"
		}
	}
	return statusError(r.code, r.reason, msg, meta,
		&errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: field, Description: msg}}})
}

// cycleError returns an error that shows the path of a dependency cycle, given the indexes of its
// tasks.
func cycleError(indexes []uint64) error {
	names := make([]string, 0, maxListedViolations+2)
	for i, p := range indexes {
		switch {
		case i < maxListedViolations || i == len(indexes)-1:
			names = append(names, fmt.Sprintf("tasks[%d]", p))
		case i == maxListedViolations:
			names = append(names, fmt.Sprintf("%d more", len(indexes)-1-maxListedViolations))
		}
	}
	field, path := names[0]+".after_items", strings.Join(names, " → ")
	return statusError(codes.InvalidArgument, reason.InvalidField, field+": dependency cycle: "+path, map[string]string{"field": field, "path": path},
		&errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: field, Description: "dependency cycle: " + path}}})
}
