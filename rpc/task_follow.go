package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxOutputOffset = 1 << 62
	// followPageBytes limits the task output in one response of FollowTask.
	followPageBytes = 512 << 10
)

// FollowTask streams the changes of one task until it has finished.
func (s *Server) FollowTask(req *taskraftv1.FollowTaskRequest, stream grpc.ServerStreamingServer[taskraftv1.FollowTaskResponse]) error {
	var v violations
	v.checkID(req.GetId())
	if err := v.err(); err != nil {
		return err
	}
	ctx := stream.Context()
	f, err := s.node.Follow(ctx, req.GetId(), leader.FollowOptions{
		Fence: req.GetFence(), Offset: req.GetOffset(), Resumed: req.GetResumed(), NoOutput: req.GetNoOutput(), Once: req.GetOnce(),
	})
	if err != nil {
		return s.toStatus(err)
	}
	defer f.Close()
	sender := followSender{s: s, stream: stream, next: output.Position{Fence: req.GetFence(), Offset: req.GetOffset()}}
	for {
		u, known, pos, err := f.Next(ctx)
		if err != nil {
			return s.toStatus(err)
		}
		m := &taskraftv1.FollowTaskResponse{Position: s.position(pos)}
		if u == nil {
			r, err := s.readArchivedTask(ctx, req.GetId(), known)
			if err != nil {
				return err
			}
			u, m.Task = &leader.FollowUpdate{Current: r.Task, Done: true}, toAPIArchivedTask(r, true)
		} else if u.Task != nil {
			m.Task = s.toLiveTask(u.Task, true)
		}
		m.Progress, m.Done = toAPIProgress(u.Progress), u.Done
		if m.Task != nil {
			m.Task.Spec.Payload, m.Task.Spec.PayloadBlob = nil, ""
		}
		if req.GetNoOutput() {
			err = stream.Send(m)
		} else {
			err = sender.send(ctx, u, m)
		}
		if err != nil || u.Done {
			return err
		}
	}
}

// followSender sends the output of a followed task. The leader keeps only the newest output in
// memory, so followSender reads the rest from the store, as fast as the caller receives it.
type followSender struct {
	s      *Server
	stream grpc.ServerStreamingServer[taskraftv1.FollowTaskResponse]
	reader *output.Reader
	next   output.Position
}

// send sends m, the response for an update, together with all new output. If the output takes
// several responses, m is the last of them if the task has finished, and otherwise the first.
func (f *followSender) send(ctx context.Context, u *leader.FollowUpdate, m *taskraftv1.FollowTaskResponse) error {
	view, err := f.openView(ctx, u)
	if err != nil {
		return f.s.toStatus(err)
	}
	for first, more := true, true; more; first = false {
		var chunks []output.Chunk
		if chunks, f.next, more, err = view.Read(ctx, f.next, followPageBytes); err != nil {
			return f.s.toStatus(err)
		}
		part := m
		if (u.Done && more) || (!u.Done && !first) {
			part = &taskraftv1.FollowTaskResponse{Position: m.Position}
		}
		part.Output = toAPIOutputChunks(chunks)
		if len(chunks) == 0 && part.Task == nil && part.Progress == nil {
			continue
		}
		if err := f.stream.Send(part); err != nil {
			return err
		}
	}
	return nil
}

func (f *followSender) openView(ctx context.Context, u *leader.FollowUpdate) (_ *output.View, err error) {
	if f.reader == nil {
		if f.reader, err = f.s.node.OutputReader(); err != nil {
			return nil, err
		}
		// The task is older than this master's leadership, so other masters may have output that
		// this one lacks. Asking them once is enough, because all later output arrives at this
		// leader.
		if !f.s.node.IsLeaderSince(u.Current.SubmittedAt) {
			f.reader.QueryPeers(ctx, u.Current.ID)
		}
	}
	return openOutputView(ctx, f.reader, u.Current, f.next, append(u.Output, f.s.node.LiveOutput(u.Current.ID)...))
}

func toAPIProgress(p *leader.Progress) *taskraftv1.Progress {
	if p == nil {
		return nil
	}
	return &taskraftv1.Progress{
		Task: p.Task, Fence: p.Fence, Fraction: p.Fraction, Done: p.Done, Total: p.Total, Message: p.Message, Time: toTimestamp(p.At),
	}
}
