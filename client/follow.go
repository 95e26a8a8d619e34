package client

import (
	"context"
	"errors"
	"io"
	"iter"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Update is a change to a task that [Client.Follow] reports.
type Update struct {
	Task     *taskraftv1.Task     // the task's record without the payload; nil if it has not changed
	Output   []Output             // new output, in order
	Progress *taskraftv1.Progress // the current attempt's progress; nil if it has not changed
	Done     bool                 // the task has finished, and this is the last Update
}

// Output is a chunk of an attempt's output.
type Output struct {
	Attempt int
	Stderr  bool // written to standard error instead of standard output
	Data    []byte
	// Dropped is the number of bytes of this attempt that were lost between the previous chunk and
	// this one, because they were written faster than they could be sent, or exceeded a limit.
	Dropped uint64
	Fence   uint64 // the attempt's fencing token
	End     bool   // the attempt wrote nothing after this chunk
}

// FollowOption changes what [Client.Follow] yields.
type FollowOption func(*taskraftv1.FollowTaskRequest)

// WithoutOutput yields only state changes and progress.
func WithoutOutput() FollowOption {
	return func(r *taskraftv1.FollowTaskRequest) { r.NoOutput = true }
}

// WithoutWaiting yields the current state and the output so far, and then stops without waiting for
// the task to finish. Right after a failover, it waits up to 3 s for the worker to resend its
// output.
func WithoutWaiting() FollowOption {
	return func(r *taskraftv1.FollowTaskRequest) { r.Once = true }
}

// Follow streams a task's state changes, progress and live output until the task finishes, even
// across failovers. The iteration stops after an Update with Done set, or after the first error.
//
// Each byte of output arrives once and in order, starting with the stored output of all attempts.
// Output that was neither stored nor streamed in time is counted in Output.Dropped. To lose no
// output, submit the task with CompleteOutput.
func (c *Client) Follow(ctx context.Context, id uint64, opts ...FollowOption) iter.Seq2[Update, error] {
	return func(yield func(Update, error) bool) {
		f := taskFollower{c: c, req: &taskraftv1.FollowTaskRequest{Id: id}}
		f.yield = func(u Update, err error) bool {
			if u.Done {
				u.Task, err = c.loadFinalResult(withoutCallTimeout(ctx), u.Task)
			}
			return yield(u, err)
		}
		for _, opt := range opts {
			opt(f.req)
		}
		if err := c.leaderConn.Do(ctx, f.stream); err != nil {
			yield(Update{}, wrapError("follow task", err, false))
		}
	}
}

// taskFollower holds the state of one Follow iteration, which may span several streams.
type taskFollower struct {
	c     *Client
	yield func(Update, error) bool
	req   *taskraftv1.FollowTaskRequest // advanced after each message, so that a new stream resumes there
}

// stream is a leaderconn.Call that yields the updates of one stream. It returns nil if the task has
// finished, or if the caller has stopped the iteration.
func (f *taskFollower) stream(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	seen := f.c.leaderConn.Position()
	s, err := taskraftv1.NewTaskServiceClient(conn).FollowTask(blobcall.WithBlobSupport(ctx), f.req)
	for err == nil {
		var m *taskraftv1.FollowTaskResponse
		if m, err = s.Recv(); err != nil {
			break
		}
		position := leaderconn.PositionFromProto(m.GetPosition())
		if position.Before(seen) {
			return leaderconn.ErrStaleResponse
		}
		f.c.leaderConn.Observe(position)
		f.req.Resumed = true
		u := Update{Task: m.GetTask(), Output: f.convertOutput(m.GetOutput()), Progress: m.GetProgress(), Done: m.GetDone()}
		if !f.yield(u, nil) || u.Done {
			return nil
		}
	}
	if errors.Is(err, io.EOF) {
		return status.Error(codes.Unavailable, "the stream closed before the task finished")
	}
	return err
}

// convertOutput converts chunks to Output, and advances the resume position in f.req past them.
func (f *taskFollower) convertOutput(chunks []*taskraftv1.OutputChunk) []Output {
	cursor := outputCursor{f.req.GetFence(), f.req.GetOffset()}
	out := cursor.advance(chunks)
	f.req.Fence, f.req.Offset = cursor.fence, cursor.offset
	return out
}
