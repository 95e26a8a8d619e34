package rpc

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// DeleteTask removes the record of a finished task, and those of its child tasks at any depth. Like a
// cancellation, the deletion reaches the children in every queue.
func (s *Server) DeleteTask(ctx context.Context, req *taskraftv1.DeleteTaskRequest) (*taskraftv1.DeleteTaskResponse, error) {
	var v violations
	v.checkID(req.GetId())
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(*fsm.Machine) {}); err != nil {
		return nil, s.toStatus(err) // only the leader has to search
	}
	wasDeleted := s.deletedError(req.GetId()) != nil
	descendants, err := s.findDescendants(ctx, req.GetId(), !wasDeleted || req.GetCall().GetRepeat())
	if err != nil {
		return nil, err
	}
	// Children can outlive the record of their parent.
	pos, rejection := s.deleteOne(ctx, cmd, req.GetId())
	if rejection != nil && !isTaskMissing(rejection) {
		return nil, rejection
	}
	if errorReason(rejection) == reason.Forgotten && !wasDeleted {
		rejection = forgottenError(req.GetId(), reason.RecordDeleted,
			"retention had already removed task %d: its remaining traces and its child tasks are now deleted", req.GetId())
	}
	if err := cmp.Or(s.deleteDescendants(ctx, descendants), rejection); err != nil {
		return nil, err
	}
	return &taskraftv1.DeleteTaskResponse{Position: pos}, nil
}

func (s *Server) deleteOne(ctx context.Context, cmd *fsmpb.Command, id uint64) (*taskraftv1.Position, error) {
	deletion, err := s.newDeleteCommand(ctx, id)
	if err != nil {
		return nil, s.toStatus(err)
	}
	cmd.Kind = &fsmpb.Command_Delete{Delete: deletion}
	_, _, pos, err := s.proposeForTask(ctx, cmd, id)
	return pos, err
}

// deleteDescendants deletes the deepest tasks first, so that a repeated call can still find the others. A
// task whose dead parent needs its result has to wait for a later round.
func (s *Server) deleteDescendants(ctx context.Context, ids []uint64) error {
	slices.Reverse(ids)
	for len(ids) > 0 {
		errs := make([]error, len(ids))
		var group errgroup.Group
		group.SetLimit(commandsInFlight)
		for i, id := range ids {
			group.Go(func() error {
				_, errs[i] = s.deleteOne(ctx, &fsmpb.Command{Principal: principal(ctx, nil)}, id)
				if errs[i] == nil || isTaskMissing(errs[i]) || errorReason(errs[i]) == reason.TaskAwaited {
					return nil
				}
				return errs[i]
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		var awaited []uint64
		for i, id := range ids {
			if errorReason(errs[i]) == reason.TaskAwaited {
				awaited = append(awaited, id)
			}
		}
		if len(awaited) == len(ids) {
			return errs[0]
		}
		ids = awaited
	}
	return nil
}

// findDescendants returns the IDs of a finished task's children and theirs, parents first. It rejects a task
// with a descendant that is unfinished, or that may still have to compensate. mayHaveOrphans means that the
// task can have children although it has no record.
func (s *Server) findDescendants(ctx context.Context, id uint64, mayHaveOrphans bool) (ids []uint64, err error) {
	for next := 0; next <= len(ids); next++ {
		parent := id
		if next > 0 {
			parent = ids[next-1]
		}
		r, _, err := s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, parent)
		var children []uint64
		switch {
		case errorReason(err) == reason.Forgotten && next == 0 && mayHaveOrphans:
			children, err = s.searchChildren(ctx, parent, 0)
		case isTaskMissing(err):
			continue
		case err != nil:
		case r.Unfinished() && next == 0: // the state machine rejects its deletion
		case r.Unfinished():
			err = blockingChildError(id, parent, r.State.String())
		case r.State == fsm.Dead && r.Saga != fsm.NoSaga && next > 0:
			err = blockingChildError(id, parent, fmt.Sprintf(
				"DEAD inside a saga, and may still owe compensations: to run them, retry or cancel task %d, and otherwise delete it first", parent))
		case r.Steps().Round > 0 || (r.WithoutPayload && r.HasSteps): // its history lacks steps
			children, err = s.searchChildren(ctx, parent, r.FinishedAt+1)
		default:
			children = childrenInHistory(r.Steps())
		}
		if err != nil {
			return nil, err
		}
		ids = append(ids, children...)
	}
	return ids, nil
}

// blockingChildError returns the status for a deletion that the state of a descendant prevents.
func blockingChildError(id, child uint64, state string) error {
	message := fmt.Sprintf("task %d cannot be deleted yet: its child task %d is %s", id, child, state)
	return statusError(codes.FailedPrecondition, reason.NotTerminal, message, map[string]string{"id": strconv.FormatUint(child, 10)})
}

func childrenInHistory(steps *fsm.Steps) (ids []uint64) {
	for i := range steps.Done {
		if d := &steps.Done[i]; d.Kind == fsm.StepCall && d.Task != 0 {
			ids = append(ids, d.Task)
		}
	}
	for _, w := range steps.Calls {
		ids = append(ids, w.Task)
	}
	return ids
}

// searchChildren searches the state and the archive for the child tasks of a workflow. until limits their
// submit times, unless it is 0.
func (s *Server) searchChildren(ctx context.Context, parent uint64, until int64) ([]uint64, error) {
	ids, err := s.scanStateForChildren(ctx, parent, until)
	if err == nil {
		q := archive.Query{
			Low: parent + 1, High: math.MaxUint64, Filter: &fsmpb.TaskFilter{Until: until}, Parents: []uint64{parent}, Match: (*fsm.Task).IsChild,
		}
		err = s.forEachArchivePage(ctx, q, func(page *archive.SearchResult) error {
			for _, r := range page.Records {
				ids = append(ids, r.ID)
			}
			return nil
		})
	}
	if err != nil {
		return nil, s.toStatus(err)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// scanStateForChildren is the part of searchChildren that covers the state. It skips the backlogs of queues
// without child tasks, which no limit on retention bounds. The finished tasks come last, so that it misses
// no child that finishes meanwhile.
func (s *Server) scanStateForChildren(ctx context.Context, parent uint64, until int64) (ids []uint64, err error) {
	var queues []string
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { queues = m.QueuesWithChildTasks() }); err != nil {
		return nil, err
	}
	var filters []*fsmpb.TaskFilter
	for _, queue := range queues {
		filters = append(filters, &fsmpb.TaskFilter{Queue: queue})
	}
	filters = append(filters, &fsmpb.TaskFilter{States: []uint32{uint32(fsm.Succeeded), uint32(fsm.Dead), uint32(fsm.Cancelled)}})
	for _, f := range filters {
		f.First = parent + 1
		f.Until = until
		search := &taskSearch{filter: &taskFilter{TaskFilter: f}, alwaysScanInBatches: true}
		_, _, _, err := s.scanState(ctx, search, math.MaxInt64, func(_ *waitExplainer, t *fsm.Task) bool {
			if t.IsChild() && t.Extras.Follows == parent {
				ids = append(ids, t.ID)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}
