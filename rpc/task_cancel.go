package rpc

import (
	"context"
	"strconv"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// By default a purge applies to waitingStates, and a bulk cancellation to unfinishedStates.
var (
	waitingStates    = []uint32{uint32(fsm.Scheduled), uint32(fsm.Ready)}
	unfinishedStates = append(waitingStates, uint32(fsm.Running), uint32(fsm.Stopping))
)

// reasonPurged is the cancellation reason that a purge records on its tasks.
const reasonPurged = "purged"

// CancelTasks cancels or kills all tasks that match a filter. With validate_only, it only counts them.
func (s *Server) CancelTasks(ctx context.Context, req *taskraftv1.CancelTasksRequest) (*taskraftv1.CancelTasksResponse, error) {
	var v violations
	filter := v.parseCancelFilter(req.GetFilter())
	v.text("reason", req.GetReason(), maxReasonBytes)
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	if req.GetKill() && !s.hasFeatureLevel(ctx, feature.Compensations) {
		return nil, featureLevelError(feature.Compensations, "killing tasks by filter")
	}
	r, err := s.startSweep(ctx, cmd, filter, &fsmpb.Sweep{Reason: req.GetReason(), Kill: req.GetKill()}, req.GetValidateOnly())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.CancelTasksResponse{Sweep: r.id, Count: r.count, ScheduledFor: r.scheduledFor, Position: r.position}, nil
}

// PurgeQueue cancels the waiting tasks of a queue. With validate_only, it only counts them.
func (s *Server) PurgeQueue(ctx context.Context, req *taskraftv1.PurgeQueueRequest) (*taskraftv1.PurgeQueueResponse, error) {
	var v violations
	v.checkQueueName("name", req.GetName())
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	filter := &fsmpb.TaskFilter{Queue: req.GetName(), States: waitingStates}
	if req.GetRunning() {
		filter.States = unfinishedStates
	}
	known := false
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { known = m.Queue(req.GetName()) != nil }); err != nil {
		return nil, s.toStatus(err)
	}
	if !known {
		return nil, outcomeError(fsm.NoQueue, map[string]string{"queue": req.GetName()})
	}
	r, err := s.startSweep(ctx, cmd, &taskFilter{TaskFilter: filter}, &fsmpb.Sweep{Reason: reasonPurged}, req.GetValidateOnly())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.PurgeQueueResponse{Sweep: r.id, Count: r.count, ScheduledFor: r.scheduledFor, Position: r.position}, nil
}

// sweepResult is the result of starting a bulk operation, or of counting its tasks.
type sweepResult struct {
	id           uint64 // 0 if the tasks were only counted
	count        uint64
	scheduledFor *taskraftv1.ScheduledCounts // set only if the tasks were only counted
	position     *taskraftv1.Position
}

// startSweep starts a bulk operation on the tasks that match filter. If countOnly is set, it only
// counts those tasks.
func (s *Server) startSweep(ctx context.Context, cmd *fsmpb.Command, filter *taskFilter, sweep *fsmpb.Sweep, countOnly bool) (r sweepResult, err error) {
	if sweep.What == nil { // otherwise the caller has resolved the filter
		if sweep.What, err = s.resolveSweepFilter(ctx, filter, leader.ReadOptions{}); err != nil {
			return r, err
		}
	}
	if countOnly {
		pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
			r.count = uint64(m.Count(sweep.GetWhat()))
			r.scheduledFor = toAPIScheduledCounts(countScheduled(m, sweep.GetWhat()))
		})
		if err != nil {
			return r, s.toStatus(err)
		}
		r.position = s.position(pos)
		return r, nil
	}
	cmd.Kind = &fsmpb.Command_Sweep{Sweep: sweep}
	res, pos, err := s.node.Propose(ctx, cmd)
	switch {
	case err != nil:
		return r, s.toStatus(err)
	case res.Outcome != fsm.Accepted:
		return r, outcomeError(res.Outcome, nil)
	}
	return sweepResult{id: res.IDs[0], count: res.Count, position: s.position(pos)}, nil
}

// GetSweep returns the progress of a bulk operation.
func (s *Server) GetSweep(ctx context.Context, req *taskraftv1.GetSweepRequest) (*taskraftv1.GetSweepResponse, error) {
	var v violations
	v.checkID(req.GetId())
	level := v.parseConsistency(req.GetConsistency(), leader.Linearizable)
	if err := v.err(); err != nil {
		return nil, err
	}
	var sweep *fsm.Sweep
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) { sweep = m.Sweep(req.GetId()) })
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case sweep == nil:
		return nil, outcomeError(fsm.NoSweep, map[string]string{"id": strconv.FormatUint(req.GetId(), 10)})
	}
	out := &taskraftv1.Sweep{
		Id: sweep.ID, Reason: sweep.Reason, StartTime: toTimestamp(sweep.StartedAt), FinishTime: toTimestamp(sweep.FinishedAt),
		Matched: sweep.Matched, Cancelled: sweep.Cancelled, Ended: sweep.Ended, Left: sweep.Left, Action: sweep.Action.String(),
	}
	if sweep.Kills {
		out.Action = "kill"
	}
	if sweep.Action != fsm.SweepCancel {
		out.Cancelled, out.Changed = 0, sweep.Cancelled
	}
	return &taskraftv1.GetSweepResponse{Position: s.position(pos), Sweep: out}, nil
}
