package rpc

import (
	"context"
	"slices"
	"strconv"
	"sync"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/internal/codec/slab"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SubmitTask accepts one task.
func (s *Server) SubmitTask(ctx context.Context, req *taskraftv1.SubmitTaskRequest) (*taskraftv1.SubmitTaskResponse, error) {
	var v violations
	spec := s.parseSpec(&v, "", req.GetTask())
	if len(req.GetTask().GetAfterItems()) > 0 {
		v.add("after_items", "not allowed when submitting a single task: list its dependencies by id in after")
	}
	res, pos, err := s.acceptTasks(ctx, &v, req.GetCall(), []*taskraftv1.TaskSpec{req.GetTask()}, &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.SubmitTaskResponse{
		Id: res.IDs[0], Existing: isExisting(res, 0), Replaced: isReplaced(res, 0), Position: s.position(pos), Warnings: v.warnings,
	}, nil
}

// specSlabs pools the slabs of fsmpb.TaskSpec from which SubmitTasks allocates the specs of its
// command.
var specSlabs = sync.Pool{New: func() any { return new(slab.Slab[fsmpb.TaskSpec]) }}

// SubmitTasks submits several tasks atomically: either all are accepted, or none.
func (s *Server) SubmitTasks(ctx context.Context, req *taskraftv1.SubmitTasksRequest) (*taskraftv1.SubmitTasksResponse, error) {
	var v violations
	storage := specSlabs.Get().(*slab.Slab[fsmpb.TaskSpec])
	specs := s.parseSubmitTasks(&v, storage, req)
	until := v.parseUntil(req.GetUntil())
	res, pos, err := s.acceptTasks(ctx, &v, req.GetCall(), req.GetTasks(), &fsmpb.Submit{Tasks: specs, Until: until})
	if err != nil {
		return nil, err // do not reuse the slab: the tasks may still be on their way into the log
	}
	storage.Reset()
	specSlabs.Put(storage)
	grpccodec.ReleaseRequest(req)
	out := &taskraftv1.SubmitTasksResponse{Ids: res.IDs, Position: s.position(pos), Warnings: v.warnings}
	for i := range res.Outcomes {
		if isExisting(res, i) {
			if out.Existing == nil {
				out.Existing = make([]bool, len(res.IDs))
			}
			out.Existing[i] = true
		}
		if isReplaced(res, i) {
			if out.Replaced == nil {
				out.Replaced = make([]bool, len(res.IDs))
			}
			out.Replaced[i] = true
		}
	}
	return out, nil
}

// acceptTasks does everything that follows the parsing of a submit's tasks: it checks the call, rejects
// the request if v has a violation, adds the trace contexts, finalizes the specs and proposes them.
// requested holds the tasks from which parsed.Tasks were converted.
func (s *Server) acceptTasks(
	ctx context.Context, v *violations, call *taskraftv1.Call, requested []*taskraftv1.TaskSpec, parsed *fsmpb.Submit,
) (fsm.Result, leader.Position, error) {
	cmd := newCommand(ctx, v, call)
	if err := v.err(); err != nil {
		return fsm.Result{}, leader.Position{}, err
	}
	cmd.Kind = &fsmpb.Command_Submit{Submit: parsed}
	trace := s.startSubmitTrace(ctx)
	trace.setContexts(requested, parsed.Tasks)
	s.finalizeSpecs(parsed.Tasks...)
	res, pos, err := s.submit(ctx, cmd)
	trace.end(res, err)
	return res, pos, err
}

// submit proposes a submit command, and converts a rejection of the whole command to a status.
func (s *Server) submit(ctx context.Context, cmd *fsmpb.Command) (fsm.Result, leader.Position, error) {
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return res, pos, s.toStatus(err)
	}
	return res, pos, submitError(cmd, res)
}

// submitError returns the status error for a rejected submit, or nil if it was accepted.
func submitError(cmd *fsmpb.Command, res fsm.Result) error {
	switch {
	case res.Outcome == fsm.Accepted || res.Outcome == fsm.Existing:
		return nil
	case res.Outcome == fsm.NoParent:
		return missingParentError(res, 0)
	case res.Outcome == fsm.DependencyCycle:
		return cycleError(res.IDs)
	case res.Outcome == fsm.UniqueKeyTaken || res.Outcome == fsm.KeyHolderDead || res.Outcome == fsm.QueueFull:
		i := slices.Index(res.Outcomes, res.Outcome)
		spec := cmd.GetSubmit().GetTasks()[i]
		if res.Outcome == fsm.UniqueKeyTaken && spec.GetReplace() {
			return replaceAcrossQueuesError(i, res.IDs[i], spec.GetQueue())
		}
		return blockedSubmitError(res.Outcome, i, res.IDs[i], spec.GetQueue())
	}
	var meta map[string]string
	for i, o := range res.Outcomes {
		if o == fsm.RequestIDConflict && i < len(res.IDs) {
			meta = map[string]string{"id": strconv.FormatUint(res.IDs[i], 10), "item": strconv.Itoa(i)}
			break
		}
	}
	return outcomeError(res.Outcome, meta)
}

// isExisting reports whether the i-th task of a submit had the request id or unique key of an
// existing task.
func isExisting(res fsm.Result, i int) bool {
	return i < len(res.Outcomes) && (res.Outcomes[i] == fsm.Existing || res.Outcomes[i] == fsm.Replaced)
}

// isReplaced reports whether the i-th task of a submit has replaced an existing task with the same
// unique key.
func isReplaced(res fsm.Result, i int) bool {
	return i < len(res.Outcomes) && res.Outcomes[i] == fsm.Replaced
}
