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

// addRelations fills in what a task waits for and what follows it, whole or as lists show it.
func addRelations(out *taskraftv1.TaskSpec, x *fsm.TaskExtras, withContent bool) {
	for _, p := range x.After {
		out.After = append(out.After, p.Task)
	}
	if x.AfterRun {
		out.AfterPolicy = taskraftv1.AfterPolicy_AFTER_RUN
	}
	out.OnSuccess, out.OnDead = toAPIFollowUps(x.OnSuccess, withContent), toAPIFollowUps(x.OnDead, withContent)
}

// toAPIFollowUps shows what will be submitted. Lists leave payloads and options out.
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

// followUpError is a completion that is refused only because of what it asks to
// be submitted.
type followUpError struct{ error }

func (e followUpError) Unwrap() error { return e.error }

// authorizeFollowUps checks that a worker may submit what follows a task that it has completed. That is needed
// for this report alone: a worker that loses the right later goes on without it.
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

// withPinnedToken returns a context whose commands are refused if the caller's token changes from
// now on: what it may do is looked up behind this, and not again.
func withPinnedToken(ctx context.Context) context.Context {
	return leader.WithToken(ctx, leader.TokenFromContext(ctx))
}

// toPermanentFailure turns such a completion into a failure that no other attempt mends: on
// a stream a refusal would have the worker attach and report it again, for ever.
func (s *Server) toPermanentFailure(c *taskraftv1.Completion, e followUpError) (*fsmpb.Failure, error) {
	return s.parseFailure(&taskraftv1.Failure{
		Task: c.GetTask(), Fence: c.GetFence(), Error: status.Convert(e.error).Message(), Permanent: true,
		Result: c.GetResult(), ContentType: c.GetContentType(),
	})
}

// followUpDigest adds follow-ups to what a completion's fence stands for.
func followUpDigest(sum uint64, specs []*fsmpb.TaskSpec) uint64 {
	for _, spec := range specs {
		sum = digestParts(strconv.AppendUint(nil, sum, 16), strconv.AppendUint(nil, specDigest(fsm.AppendSpec, spec), 16))
	}
	return sum
}

// missingParentError names a task that waits for one which is not there; first is the place
// of the command's first task.
func missingParentError(res fsm.Result, first int) error {
	for i, o := range res.Outcomes {
		if o == fsm.NoParent {
			item, parent := strconv.Itoa(first+i), strconv.FormatUint(res.IDs[i], 10)
			return statusError(codes.NotFound, reason.ParentNotFound, "tasks["+item+"].after: there is no task "+parent,
				map[string]string{"item": item, "id": parent})
		}
	}
	return statusError(codes.InvalidArgument, reason.InvalidField, "after_items: a task depends on a position that is not in the batch",
		map[string]string{"field": "after_items"})
}

// blockedSubmitError names the task because of which nothing of a call or batch was
// accepted: its queue is full, or the task with this id has its unique key (0: an
// earlier one of the same batch).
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

// cycleError shows the way around from a task to itself.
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
