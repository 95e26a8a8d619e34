package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxOffset  = 1 << 62
	followPage = 512 << 10 // bytes of output in one response

)

// FollowTask streams the changes of one task until it has ended.
func (s *Server) FollowTask(req *taskraftv1.FollowTaskRequest, stream grpc.ServerStreamingServer[taskraftv1.FollowTaskResponse]) error {
	var v violations
	v.id(req.GetId())
	if err := v.err(); err != nil {
		return err
	}
	ctx := stream.Context()
	f, err := s.node.Follow(ctx, req.GetId(), leader.FollowOptions{
		Fence: req.GetFence(), Offset: req.GetOffset(), Resumed: req.GetResumed(), NoOutput: req.GetNoOutput(), Once: req.GetOnce(),
	})
	if err != nil {
		return s.statusOf(err)
	}
	defer f.Close()
	to := follower{s: s, stream: stream, at: output.Position{Fence: req.GetFence(), Offset: req.GetOffset()}}
	for {
		u, known, pos, err := f.Next(ctx)
		if err != nil {
			return s.statusOf(err)
		}
		m := &taskraftv1.FollowTaskResponse{Position: s.position(pos)}
		if u == nil {
			r, err := s.fromArchive(ctx, req.GetId(), known)
			if err != nil {
				return err
			}
			u, m.Task = &leader.FollowUpdate{Current: r.Task, Done: true}, archivedTask(r, true)
		} else if u.Task != nil {
			m.Task = s.liveTask(u.Task, true)
		}
		if m.Progress, m.Done = progress(u.Progress), u.Done; m.Task != nil {
			m.Task.Spec.Payload, m.Task.Spec.PayloadBlob = nil, ""
		}
		if req.GetNoOutput() {
			err = stream.Send(m)
		} else {
			err = to.send(ctx, u, m)
		}
		if err != nil || u.Done {
			return err
		}
	}
}

// follower sends the output of a followed task. The leader's memory has only the newest, so it reads the rest
// from the store, at the caller's pace.
type follower struct {
	s      *Server
	stream grpc.ServerStreamingServer[taskraftv1.FollowTaskResponse]
	reader *output.Reader
	at     output.Position
}

// send sends the response for an update, with all new output. If that takes several responses, the final
// record goes with the last of them, and any other with the first.
func (f *follower) send(ctx context.Context, u *leader.FollowUpdate, m *taskraftv1.FollowTaskResponse) error {
	view, err := f.view(ctx, u)
	if err != nil {
		return f.s.statusOf(err)
	}
	for first, more := true, true; more; first = false {
		var chunks []output.Chunk
		if chunks, f.at, more, err = view.Read(ctx, f.at, followPage); err != nil {
			return f.s.statusOf(err)
		}
		part := m
		if u.Done && more || !u.Done && !first {
			part = &taskraftv1.FollowTaskResponse{Position: m.Position}
		}
		if part.Output = outputChunks(chunks); len(chunks) == 0 && part.Task == nil && part.Progress == nil {
			continue
		}
		if err := f.stream.Send(part); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) view(ctx context.Context, u *leader.FollowUpdate) (_ *output.View, err error) {
	if f.reader == nil {
		if f.reader, err = f.s.node.OutputReader(); err != nil {
			return nil, err
		}
		if !f.s.node.IsLeaderSince(u.Current.SubmittedAt) { // later output comes to this leader
			f.reader.QueryPeers(ctx, u.Current.ID)
		}
	}
	return viewOf(ctx, f.reader, u.Current, f.at, append(u.Output, f.s.node.LiveOutput(u.Current.ID)...))
}

func progress(p *leader.Progress) *taskraftv1.Progress {
	if p == nil {
		return nil
	}
	return &taskraftv1.Progress{
		Task: p.Task, Fence: p.Fence, Fraction: p.Fraction, Done: p.Done, Total: p.Total, Message: p.Message, Time: timestamp(p.At),
	}
}
