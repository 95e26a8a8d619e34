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

// addRelations adds a task's dependencies and its callbacks to out. Unless
// withContent is set, it omits the callbacks' payloads and options.
func addRelations(out *taskraftv1.TaskSpec, x *fsm.TaskExtras, withContent bool) {
	for _, p := range x.After {
		out.After = append(out.After, p.Task)
	}
	if x.AfterRun {
		out.AfterPolicy = taskraftv1.AfterPolicy_AFTER_RUN
	}
	out.OnSuccess, out.OnDead = toAPIFollowUps(x.OnSuccess, withContent), toAPIFollowUps(x.OnDead, withContent)
	out.FollowUp = toAPIFollowUps(x.FollowUp, withContent)
}

// toAPIFollowUps converts the specs of follow-ups (tasks to submit when another task finishes) to
// their API form. Unless withContent is set, it omits their payloads and options, as lists do.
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

// followUpError wraps an error in a part of a worker's completion report other than its inline
// result, typically in its follow-ups (the tasks that it asks to submit). In a message with many
// reports, such an error fails one task instead of the whole message.
type followUpError struct{ error }

func (e followUpError) Unwrap() error { return e.error }

// authorizeFollowUps checks that a worker may submit the follow-ups of a completion (the tasks that
// the report asks to submit). The submit role is checked only for this report, so a worker that
// later loses that role stays connected.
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

// withPinnedToken returns a context that is fixed to the caller's token as it is now. If the token
// is changed later, the state machine rejects the commands that are proposed with this context.
// Check permissions after calling withPinnedToken, because they are not checked again.
func withPinnedToken(ctx context.Context) context.Context {
	return leader.WithToken(ctx, leader.TokenFromContext(ctx))
}

// toPermanentFailure converts a completion report to a failure that is not retried. It is used if
// the report's follow-ups (the tasks that it asks to submit) are rejected. Returning an error on a
// worker's stream would instead make the worker reattach and send the same report forever.
func (s *Server) toPermanentFailure(c *taskraftv1.Completion, e followUpError) (*fsmpb.Failure, error) {
	return s.parseFailure(&taskraftv1.Failure{
		Task: c.GetTask(), Fence: c.GetFence(), Error: status.Convert(e.error).Message(), Permanent: true,
		Result: c.GetResult(), ContentType: c.GetContentType(),
	})
}

// followUpDigest extends sum, the digest of a completion report, with the specs of the tasks that
// the report submits. The state machine stores the digest for the attempt's fencing token, to tell
// a repeated report from a different one.
func followUpDigest(sum uint64, specs []*fsmpb.TaskSpec) uint64 {
	for _, spec := range specs {
		sum = digestParts(strconv.AppendUint(nil, sum, 16), strconv.AppendUint(nil, specDigest(fsm.AppendSpec, spec), 16))
	}
	return sum
}

// missingParentError returns an error that names the first task with a dependency that does not
// exist. The command may hold only a part of a call or batch, so offset is the position of the
// command's first task within the whole.
func missingParentError(res fsm.Result, offset int) error {
	for i, o := range res.Outcomes {
		if o == fsm.NoParent {
			item := strconv.Itoa(offset + i)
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
			msg = field + ": task " + meta["id"] + " has the same key"
		}
	}
	if o == fsm.KeyHolderDead {
		field = "tasks[" + item + "].unique_key"
		meta["id"] = strconv.FormatUint(id, 10)
		meta["holder"] = meta["id"]
		msg = field + ": " + deadKeyHolderMessage(id)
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
