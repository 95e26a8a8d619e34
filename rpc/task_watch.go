package rpc

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

type watchStream = grpc.BidiStreamingServer[taskraftv1.WatchTasksRequest, taskraftv1.WatchTasksResponse]

const (
	maxWatchIDs     = 10_000 // per request message
	maxWatchResults = 1000   // per response message
)

// WatchTasks sends each watched task when it finishes. Separate goroutines send the responses and
// receive the requests.
func (s *Server) WatchTasks(stream watchStream) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	w, err := s.node.WatchTasks(ctx)
	if err != nil {
		return s.toStatus(err)
	}
	defer w.Close()
	if err := stream.Send(&taskraftv1.WatchTasksResponse{Position: s.position(s.node.Position())}); err != nil {
		return err
	}
	sent := make(chan error, 1)
	go func() { sent <- s.sendFinished(ctx, stream, w) }()
	received := make(chan error, 1)
	go func() { received <- s.receiveWatches(ctx, stream, w) }()
	select {
	case err = <-sent: // returning closes the stream, which stops the receiver
		return err
	case err = <-received:
		cancel()
		<-sent
		return err
	}
}

// receiveWatches adds and removes watched tasks as the client requests, until the client closes its
// side of the stream.
func (s *Server) receiveWatches(ctx context.Context, stream watchStream, w *leader.Watch) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		var v violations
		if n := len(req.GetIds()); n > maxWatchIDs {
			v.add("ids", "got %d, want at most %d in one message", n, maxWatchIDs)
		}
		if slices.Contains(req.GetIds(), 0) {
			v.add("ids", "got 0, want task ids of 1 or more")
		}
		if err := v.err(); err != nil {
			return err
		}
		w.Forget(req.GetForget())
		switch err := w.Add(ctx, req.GetIds()); {
		case errors.Is(err, leader.ErrWatchFull):
			v.add("ids", "%v: want at most %d unfinished tasks", err, leader.MaxWatched)
			return v.err()
		case err != nil:
			return s.toStatus(err)
		}
	}
}

// sendFinished sends watched tasks as they finish, in messages of bounded size, until the stream
// closes.
func (s *Server) sendFinished(ctx context.Context, stream watchStream, w *leader.Watch) error {
	for {
		ended, pos, err := w.Next(ctx)
		if err != nil {
			return s.toStatus(err)
		}
		var removed []uint64
		ended = slices.DeleteFunc(ended, func(e leader.Ended) bool {
			gone := e.Task == nil && e.Known
			if gone {
				removed = append(removed, e.ID)
			}
			return gone
		})
		if err := s.sendWatchResults(stream, ended, pos, false); err != nil {
			return err
		}
		for slices.Sort(removed); len(removed) > 0; removed = removed[:len(removed)-len(ended)] {
			if ended, err = s.readArchivedResults(ctx, removed); err != nil {
				return s.toStatus(err)
			}
			if err := s.sendWatchResults(stream, ended, pos, true); err != nil {
				return err
			}
		}
	}
}

func (s *Server) sendWatchResults(stream watchStream, ended []leader.Ended, pos leader.Position, archived bool) error {
	for len(ended) > 0 {
		m, n := s.nextWatchResponse(ended, pos)
		for _, t := range m.Ended {
			t.Archived = archived
		}
		if err := stream.Send(m); err != nil {
			return err
		}
		ended = ended[n:]
	}
	return nil
}

// readArchivedResults looks up tasks in the archive, starting from the end of ids, which must be in
// ascending order. It returns results for the last n ids, where n is as many as one short search
// covers, and at least one.
func (s *Server) readArchivedResults(ctx context.Context, ids []uint64) (ended []leader.Ended, err error) {
	high := ids[len(ids)-1]
	first, _ := slices.BinarySearch(ids, high-min(high, maxWatchResults))
	near := ids[first:]
	found, err := s.node.SearchArchive(ctx, archive.Query{Low: near[0], High: high, Match: func(t *fsm.Task) bool {
		_, wanted := slices.BinarySearch(near, t.ID)
		return wanted
	}})
	if err != nil {
		return nil, err
	}
	tasks := make(map[uint64]*fsm.Task, len(found.Records))
	for _, r := range found.Records {
		if canAnswerWait(r) {
			tasks[r.ID] = r.Task
		}
	}
	for _, id := range near {
		if id >= found.Low {
			ended = append(ended, leader.Ended{ID: id, Task: tasks[id], Known: true})
		}
	}
	return ended, nil
}

// nextWatchResponse returns a response with the first n elements of ended, which are as many as fit
// and at least one.
func (s *Server) nextWatchResponse(ended []leader.Ended, pos leader.Position) (m *taskraftv1.WatchTasksResponse, n int) {
	m = &taskraftv1.WatchTasksResponse{Position: s.position(pos)}
	var page pageBudget
	for i, e := range ended[:min(len(ended), maxWatchResults)] {
		switch {
		case e.Task != nil:
			t := toAPITask(e.Task, true)
			t.Spec.Payload, t.Spec.PayloadBlob = nil, ""
			if !page.add(t) {
				return m, i
			}
			m.Ended = append(m.Ended, t)
		case e.Known:
			m.Forgotten = append(m.Forgotten, e.ID)
		default:
			m.Unknown = append(m.Unknown, e.ID)
		}
	}
	return m, min(len(ended), maxWatchResults)
}
