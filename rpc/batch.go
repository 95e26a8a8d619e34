package rpc

import (
	"context"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// GetBatch returns one batch's progress.
func (s *Server) GetBatch(ctx context.Context, req *taskraftv1.GetBatchRequest) (*taskraftv1.GetBatchResponse, error) {
	var v violations
	v.checkID(req.GetId())
	level := v.parseConsistency(req.GetConsistency(), leader.Linearizable)
	if err := v.err(); err != nil {
		return nil, err
	}
	var b *fsm.Batch
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		b = m.Batch(req.GetId())
	})
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case b == nil:
		return nil, batchNotFoundError(req.GetId())
	}
	return &taskraftv1.GetBatchResponse{Batch: toAPIBatch(b), Position: s.position(pos)}, nil
}

// ListBatches returns one page of batches, newest first.
func (s *Server) ListBatches(ctx context.Context, req *taskraftv1.ListBatchesRequest) (*taskraftv1.ListBatchesResponse, error) {
	var v violations
	level := v.parseConsistency(req.GetConsistency(), leader.Stale)
	size := v.parsePageSize(req.GetPageSize())
	before, ok := decodePageToken(req.GetPageToken(), "batches")
	if !ok {
		v.add("page_token", "not a page token for this list: start again without one")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	out := &taskraftv1.ListBatchesResponse{}
	var page pageBudget
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		for b := range m.BatchesBefore(before) {
			row := toAPIBatch(b)
			if n := len(out.Batches); n == size || !page.add(row) {
				out.NextPageToken = encodePageToken(out.Batches[n-1].GetId(), "batches")
				return
			}
			out.Batches = append(out.Batches, row)
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	out.Position = s.position(pos)
	return out, nil
}

// WaitBatch returns the batch when it has finished, or in its current state when the timeout
// expires.
func (s *Server) WaitBatch(ctx context.Context, req *taskraftv1.WaitBatchRequest) (*taskraftv1.WaitBatchResponse, error) {
	var v violations
	v.checkID(req.GetId())
	wait := time.Duration(v.duration("timeout", req.GetTimeout(), 0, 100*year))
	if err := v.err(); err != nil {
		return nil, err
	}
	if req.GetTimeout() == nil {
		wait = defaultWait
	}
	b, pos, err := s.node.WaitBatch(ctx, req.GetId(), min(wait, maxWait))
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case b == nil:
		return nil, batchNotFoundError(req.GetId())
	}
	return &taskraftv1.WaitBatchResponse{Batch: toAPIBatch(b), Done: b.FinishedAt != 0, Position: s.position(pos)}, nil
}

// CancelBatch cancels the unfinished tasks of a batch.
func (s *Server) CancelBatch(ctx context.Context, req *taskraftv1.CancelBatchRequest) (*taskraftv1.CancelBatchResponse, error) {
	var v violations
	v.checkID(req.GetId())
	v.text("reason", req.GetReason(), maxReasonBytes)
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	cmd.Kind = &fsmpb.Command_CancelBatch{CancelBatch: &fsmpb.CancelBatch{Batch: req.GetId(), Reason: req.GetReason()}}
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.toStatus(err)
	}
	if _, rejected := outcomeStatuses[res.Outcome]; rejected {
		return nil, outcomeError(res.Outcome, map[string]string{"id": strconv.FormatUint(req.GetId(), 10)})
	}
	return &taskraftv1.CancelBatchResponse{Outcome: toAPIOutcome(res.Outcome), Count: res.Count, Position: s.position(pos)}, nil
}

func batchNotFoundError(id uint64) error {
	return outcomeError(fsm.NoBatch, map[string]string{"id": strconv.FormatUint(id, 10)})
}

func toAPIBatch(b *fsm.Batch) *taskraftv1.Batch {
	n := func(s fsm.State) uint64 { return uint64(b.Counts[s]) }
	out := &taskraftv1.Batch{
		Id: b.ID, Name: b.Name, RequestId: b.RequestID, State: taskraftv1.BatchState_BATCH_RUNNING, FirstTask: b.First, Total: b.Total,
		Scheduled: n(fsm.Scheduled), Ready: n(fsm.Ready), Running: n(fsm.Running), Stopping: n(fsm.Stopping),
		Succeeded: n(fsm.Succeeded), Dead: n(fsm.Dead), Cancelled: n(fsm.Cancelled),
		SubmitTime: toTimestamp(b.CommittedAt), FinishTime: toTimestamp(b.FinishedAt), CancelTime: toTimestamp(b.CancelledAt), Reason: b.Reason,
		HoldsResults: b.HoldsResults,
	}
	if b.Total == 0 {
		out.FirstTask = 0
	}
	switch {
	case b.CommittedAt == 0:
		out.State = taskraftv1.BatchState_BATCH_STAGING
	case b.FinishedAt != 0:
		out.State = taskraftv1.BatchState_BATCH_FINISHED
	}
	return out
}
