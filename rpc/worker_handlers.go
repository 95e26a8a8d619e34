package rpc

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxHandlersPerReport limits the length of each list in a ReportHandlersRequest: reports and kept.
const maxHandlersPerReport = 1000

// ReportHandlers records a worker's reports about the handlers of suspended tasks. A worker can
// keep such a handler alive, so that it need not replay it. The response lists the tasks whose
// handlers the worker no longer needs to keep.
func (s *Server) ReportHandlers(ctx context.Context, req *taskraftv1.ReportHandlersRequest) (*taskraftv1.ReportHandlersResponse, error) {
	var v violations
	v.checkWorkerAndBoot(req.GetWorkerId(), req.GetBootId())
	if n := len(req.GetReports()); n > maxHandlersPerReport {
		v.add("reports", "got %d, want at most %d", n, maxHandlersPerReport)
	}
	if n := len(req.GetKept()); n > maxHandlersPerReport {
		v.add("kept", "got %d, want at most %d", n, maxHandlersPerReport)
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	c := &fsmpb.Checkpoint{Worker: req.GetWorkerId(), Boot: req.GetBootId()}
	for _, r := range req.GetReports() {
		c.Items = append(c.Items, &fsmpb.StepDone{
			Task: r.GetTask(), Fence: r.GetFence(), Resume: r.GetResume(),
			Handler: &fsmpb.HandlerReport{Dropped: r.GetDropped(), Settled: r.GetSettled(), CutOff: r.GetCutOff()},
		})
	}
	if len(c.Items) > 0 {
		if _, _, err := s.proposeCheckpoint(ctx, c); err != nil {
			return nil, err
		}
	}
	gone, err := s.tasksNoLongerRunnable(ctx, req.GetKept())
	if err != nil {
		return nil, s.toStatus(err)
	}
	return &taskraftv1.ReportHandlersResponse{Gone: gone, Position: s.position(s.node.Position())}, nil
}

// tasksNoLongerRunnable returns the ids of the given tasks that the calling worker will not run
// again. These are the tasks that have finished, and the tasks in queues where the caller has no
// work role.
func (s *Server) tasksNoLongerRunnable(ctx context.Context, ids []uint64) (gone []uint64, err error) {
	if len(ids) == 0 {
		return nil, nil
	}
	call := tokenCallFrom(ctx)
	_, err = s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		for _, id := range ids {
			queue := m.QueueOfUnfinishedTask(id)
			if queue == "" || (call != nil && !call.Caller().May(rights.Work, queue)) {
				gone = append(gone, id)
			}
		}
	})
	return gone, err
}

// parseSuspendedHandler validates and converts the handler field of a suspension. It returns nil if
// the field is unset.
func (v *violations) parseSuspendedHandler(in *taskraftv1.Suspend) *fsmpb.SuspendedHandler {
	h := in.GetHandler()
	if h == nil {
		return nil
	}
	replayAfter := v.duration("suspend.handler.replay_after", h.GetReplayAfter(), 0, time.Duration(fsm.MaxReplayAfter))
	switch {
	case in.GetKeep() != nil:
		v.add("suspend.keep", "cannot be combined with handler")
	case h.GetCutOff() && h.GetKept():
		v.add("suspend.handler.cut_off", "cannot be combined with kept")
	case h.GetCutOff() && replayAfter == 0:
		v.add("suspend.handler.cut_off", "given without replay_after")
	}
	return &fsmpb.SuspendedHandler{Kept: h.GetKept(), ReplayAfter: replayAfter, CutOff: h.GetCutOff()}
}
