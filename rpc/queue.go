package rpc

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// GetQueue returns one queue's settings and counters.
func (s *Server) GetQueue(ctx context.Context, req *taskraftv1.GetQueueRequest) (*taskraftv1.GetQueueResponse, error) {
	var v violations
	v.checkQueueName("name", req.GetName())
	level := v.parseConsistency(req.GetConsistency(), leader.Linearizable)
	if err := v.err(); err != nil {
		return nil, err
	}
	var q *taskraftv1.Queue
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		q = toAPIQueue(m.Queue(req.GetName()), m.Presence())
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	if q == nil {
		return nil, outcomeError(fsm.NoQueue, map[string]string{"queue": req.GetName()})
	}
	return &taskraftv1.GetQueueResponse{Queue: q, Position: s.position(pos)}, nil
}

// PauseQueue stops assignments from a queue. Running tasks continue.
func (s *Server) PauseQueue(ctx context.Context, req *taskraftv1.PauseQueueRequest) (*taskraftv1.PauseQueueResponse, error) {
	var v violations
	set := &fsmpb.SetQueue{Paused: new(true), ResumeAt: s.parseResumeTime(&v, req.GetUntil())}
	q, pos, err := s.setQueue(ctx, req.GetName(), req.GetCall(), set, false, v)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.PauseQueueResponse{Queue: q, Position: pos}, nil
}

// parseResumeTime validates the end of a pause, and returns 0 if there is none. It rejects a time
// in the past, because a mistyped date would resume a queue that was already paused.
func (s *Server) parseResumeTime(v *violations, until *timestamppb.Timestamp) int64 {
	if until == nil {
		return 0
	}
	at := v.parseFireTime("until", until)
	if time.Since(at) > maxClientClockSkew {
		v.add("until", "got %s, want a time in the future", at.Format(time.RFC3339))
	}
	return at.UnixNano()
}

// ResumeQueue resumes assignments from a queue that is paused, or that handlers hold.
func (s *Server) ResumeQueue(ctx context.Context, req *taskraftv1.ResumeQueueRequest) (*taskraftv1.ResumeQueueResponse, error) {
	q, pos, err := s.setQueue(ctx, req.GetName(), req.GetCall(), &fsmpb.SetQueue{Paused: new(false)}, req.GetValidateOnly(), violations{})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.ResumeQueueResponse{Queue: q, Position: pos}, nil
}

// UpdateQueue changes a queue's settings.
func (s *Server) UpdateQueue(ctx context.Context, req *taskraftv1.UpdateQueueRequest) (*taskraftv1.UpdateQueueResponse, error) {
	var v violations
	set, unset := v.parseQueueSettings(req.GetSettings(), req.GetUpdateMask())
	q, pos, err := s.setQueue(ctx, req.GetName(), req.GetCall(), &fsmpb.SetQueue{Settings: set, Unset: unset}, req.GetValidateOnly(), v)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.UpdateQueueResponse{Queue: q, Position: pos}, nil
}

// setQueue validates the name, proposes the change and returns the updated queue. v holds the
// violations that the caller has already found. With validateOnly, it only previews the change.
func (s *Server) setQueue(ctx context.Context, name string, call *taskraftv1.Call, set *fsmpb.SetQueue, validateOnly bool, v violations) (*taskraftv1.Queue, *taskraftv1.Position, error) {
	v.checkQueueName("name", name)
	cmd := newCommand(ctx, &v, call)
	if err := v.err(); err != nil {
		return nil, nil, err
	}
	set.Queue = name
	before, at, err := s.previewQueue(ctx, set, validateOnly)
	if err != nil || validateOnly {
		return before, at, err
	}
	cmd.Kind = &fsmpb.Command_SetQueue{SetQueue: set}
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, nil, s.toStatus(err)
	}
	if res.Outcome != fsm.Accepted {
		return nil, nil, outcomeError(res.Outcome, map[string]string{"queue": name})
	}
	var q *taskraftv1.Queue
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { q = toAPIQueue(m.Queue(name), m.Presence()) }); err != nil {
		return nil, nil, s.toStatus(err)
	}
	if q != nil {
		q.DeadLettersDeleted = before.GetDeadLettersDeleted()
		q.DeadLettersArchived = before.GetDeadLettersArchived()
		q.Warnings = before.GetWarnings()
	}
	return q, s.position(pos), nil
}

// previewQueue returns a Queue message with the warnings for a change, and the number of dead
// letters that the change would delete. For a dry run, the message also describes the queue's
// current state.
func (s *Server) previewQueue(ctx context.Context, set *fsmpb.SetQueue, dryRun bool) (*taskraftv1.Queue, *taskraftv1.Position, error) {
	q, now := &taskraftv1.Queue{Name: set.GetQueue()}, s.node.Now()
	var shortensAge, resumesTimers bool
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		if current := m.Queue(set.GetQueue()); dryRun && current != nil {
			q = toAPIQueue(current, m.Presence())
		}
		loss := m.DeadLossOfQueue(set, now)
		q.DeadLettersDeleted = loss.Removed
		q.DeadLettersArchived = loss.Archived
		q.Warnings = append(queueRetentionWarnings(m, set), archivingWarnings("queue "+set.GetQueue(), loss)...)
		shortensAge = m.ShortensDeadLetterAge(set)
		resumesTimers = set.Paused != nil && !set.GetPaused() && m.HasPausedTimers(set.GetQueue())
	})
	var warnings []string
	if err == nil && shortensAge {
		warnings, err = s.evictedExpiryWarnings(ctx, set, now)
		q.Warnings = append(q.Warnings, warnings...)
	}
	if err == nil && resumesTimers {
		warnings, err = s.taskExpiryWarnings(ctx, set.GetQueue(), now)
		q.Warnings = append(q.Warnings, warnings...)
	}
	if err != nil {
		return nil, nil, s.toStatus(err)
	}
	return q, s.position(pos), nil
}
