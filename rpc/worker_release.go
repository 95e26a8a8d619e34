package rpc

import (
	"context"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// parseFailureReport converts a failure that a worker sends in its own call.
func (s *Server) parseFailureReport(ctx context.Context, f *taskraftv1.Failure) (*fsmpb.Failure, error) {
	if isSuspension(f) {
		return s.parseAndAuthorizeSuspension(ctx, f)
	}
	return s.parseFailureOrSuspension(f)
}

// parseFailureOrSuspension converts a worker's failure report to its log form.
func (s *Server) parseFailureOrSuspension(f *taskraftv1.Failure) (*fsmpb.Failure, error) {
	if isSuspension(f) {
		return s.parseSuspension(f)
	}
	item, err := s.parseFailure(f)
	if err == nil {
		item.Elsewhere = f.GetElsewhere()
		item.Hold = uint32(holdScopes[f.GetHold()])
		addFailedStep(item, f)
	}
	return item, err
}

// parseReleaseReport converts a Handback that a worker sends in its own call. The task is looked up only
// if the Handback gives a reason.
func (s *Server) parseReleaseReport(ctx context.Context, h *taskraftv1.Handback) *fsmpb.Handback {
	if h.GetReason() == taskraftv1.HandbackReason_HANDBACK_REASON_UNSPECIFIED {
		return newRelease(h.GetTask(), h.GetFence())
	}
	return parseRelease(s.localTask(ctx, h.GetTask()), h)
}

// parseRelease converts a Handback, by which a worker returns a task to its queue without a result, to
// its log form. t is the task, and may be nil.
func parseRelease(t *fsm.Task, h *taskraftv1.Handback) *fsmpb.Handback {
	reason := fsm.HandbackStopped
	switch h.GetReason() {
	case taskraftv1.HandbackReason_CANNOT_RUN:
		reason = fsm.HandbackCannotRun
	case taskraftv1.HandbackReason_UNWELL:
		reason = fsm.HandbackUnwell
	default: // treat an unknown, newer reason as a plain release
		return newRelease(h.GetTask(), h.GetFence())
	}
	out := &fsmpb.Handback{Task: h.GetTask(), Fence: h.GetFence(), Reason: uint32(reason), Detail: fsm.Clip(h.GetDetail(), fsm.MaxError)}
	if reason == fsm.HandbackCannotRun && t != nil && t.Program == "" { // a task from before feature level 2
		out.Program = commandProgram(t.Kind, t.ContentType, t.Payload)
	}
	return out
}

// localTask returns a task from this master's state, which may be stale. It returns nil if the task
// is missing or the read fails.
func (s *Server) localTask(ctx context.Context, id uint64) (t *fsm.Task) {
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { t, _ = m.Task(id) })
	if err != nil {
		return nil
	}
	return t
}
