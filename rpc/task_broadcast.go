package rpc

import (
	"context"
	"encoding/base64"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxBroadcastDeadline = 30 * 24 * time.Hour
	maxRequiredTargets   = 1_000_000
)

// parseBroadcast validates a broadcast's options and converts them to their log form.
func (v *violations) parseBroadcast(field string, in *taskraftv1.BroadcastSpec) *fsmpb.BroadcastSpec {
	if in == nil {
		return nil
	}
	if n := in.GetRequire(); n > maxRequiredTargets {
		v.add(field+".require", "got %d, want 0 (all) to %d", n, maxRequiredTargets)
	}
	out := &fsmpb.BroadcastSpec{
		Selector: v.parseLabels(field+".selector", in.GetSelector()), Require: in.GetRequire(), Late: in.GetLateJoiners(),
	}
	if d := in.GetDeadline(); d != nil {
		out.Patience = v.duration(field+".deadline", d, time.Millisecond, maxBroadcastDeadline)
	}
	return out
}

// GetBroadcast returns a broadcast and a page of its targets.
func (s *Server) GetBroadcast(ctx context.Context, req *taskraftv1.GetBroadcastRequest) (*taskraftv1.GetBroadcastResponse, error) {
	var v violations
	v.checkID(req.GetId())
	level := v.parseConsistency(req.GetConsistency(), leader.Linearizable)
	size := v.parsePageSize(req.GetPageSize())
	after := v.parseBroadcastPageToken(req.GetPageToken())
	if err := v.err(); err != nil {
		return nil, err
	}
	var broadcast *fsm.Task
	var known bool
	out := &taskraftv1.GetBroadcastResponse{}
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		broadcast, known = m.Task(req.GetId())
		if broadcast == nil {
			return
		}
		out.Task = toAPITask(broadcast, true)
		page := pageBudget{bytes: proto.Size(out.Task)}
		for t := range m.Targets(broadcast.ID, after) {
			row := toAPITarget(m, t)
			if len(out.Targets) == size || !page.add(row) {
				out.NextPageToken = encodeBroadcastPageToken(after)
				return
			}
			after = t.ID
			out.Targets = append(out.Targets, row)
		}
	})
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case broadcast == nil:
		return nil, s.explainRemovedTask(ctx, req.GetId(), taskNotFoundError(req.GetId(), known))
	case broadcast.Extras == nil || broadcast.Extras.Broadcast == nil:
		return nil, statusError(codes.FailedPrecondition, reason.NotBroadcast, "the task is not a broadcast", map[string]string{"id": strconv.FormatUint(broadcast.ID, 10)})
	}
	out.Position = s.position(pos)
	return out, nil
}

// toAPITarget converts a target (the task that a broadcast creates for one worker) to its API form.
// It uses m to find out whether that worker still has a session.
func toAPITarget(m *fsm.Machine, t *fsm.Task) *taskraftv1.Target {
	x := t.Extras.Target
	out := &taskraftv1.Target{
		WorkerId: x.Worker, State: targetState(m, t), Task: t.ID, Attempts: t.Attempts, Failures: t.Failures, Fence: t.Fence,
		Result: t.Result, ResultBlob: t.Blobs().GetResult(), ResultContentType: t.ResultContentType, Error: t.Error, Reason: t.Reason,
		StartTime: toTimestamp(t.StartedAt), FinishTime: toTimestamp(t.FinishedAt),
	}
	if n := len(t.Ended); out.Fence == 0 && n > 0 {
		out.Fence = t.Ended[n-1].Fence
	}
	return out
}

func targetState(m *fsm.Machine, t *fsm.Task) taskraftv1.TargetState {
	switch {
	case t.State == fsm.Succeeded:
		return taskraftv1.TargetState_TARGET_ACKED
	case t.State == fsm.Cancelled && t.Reason == fsm.ReasonGone:
		return taskraftv1.TargetState_TARGET_GONE
	case t.State.Terminal():
		return taskraftv1.TargetState_TARGET_FAILED
	case m.SessionOf(t.Extras.Target.Worker) == nil:
		return taskraftv1.TargetState_TARGET_GONE
	case t.State == fsm.Running || t.State == fsm.Stopping:
		return taskraftv1.TargetState_TARGET_DELIVERED
	}
	return taskraftv1.TargetState_TARGET_PENDING
}

// addTaskExtras adds the fields that only special tasks have: a task that a schedule has submitted,
// a broadcast, and the task that a broadcast creates for one worker.
func addTaskExtras(out *taskraftv1.Task, x *fsm.TaskExtras) {
	out.Schedule, out.FireTime = x.Schedule, toTimestamp(x.FireTime)
	if b := x.Broadcast; b != nil {
		spec := &taskraftv1.BroadcastSpec{Require: b.Require, Deadline: duration(b.Patience), LateJoiners: b.Late}
		for _, label := range b.Selector {
			if spec.Selector == nil {
				spec.Selector = make(map[string]string)
			}
			spec.Selector[label.Key] = label.Value
		}
		out.Spec.Broadcast = spec
		out.Broadcast = &taskraftv1.BroadcastState{
			Targets: b.Targets, Acked: b.Acked, Failed: b.Failed, Open: b.Open(), Deadline: toTimestamp(b.Until),
		}
	}
	if t := x.Target; t != nil {
		out.TargetOf = &taskraftv1.TargetOf{Broadcast: t.Broadcast, WorkerId: t.Worker, Deadline: toTimestamp(t.Until)}
	}
}

// encodeBroadcastPageToken returns a page token for GetBroadcast, which lists the tasks that a
// broadcast has created for its workers. The token holds the id of the last task returned.
func encodeBroadcastPageToken(after uint64) string {
	return base64.RawURLEncoding.EncodeToString([]byte(strconv.FormatUint(after, 10)))
}

func (v *violations) parseBroadcastPageToken(token string) uint64 {
	if token == "" {
		return 0
	}
	text, err := base64.RawURLEncoding.DecodeString(token)
	if err == nil {
		var after uint64
		if after, err = strconv.ParseUint(string(text), 10, 64); err == nil {
			return after
		}
	}
	v.add("page_token", "not a page token for this list: start again without one")
	return 0
}
