package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxOutputPageBytes is the size of the largest page of output that the masters return.
const maxOutputPageBytes = 2 << 20

// ErrOutputIncomplete means that a part of an attempt's output is missing, or may be missing.
var ErrOutputIncomplete = errors.New("the output is incomplete")

// OutputSelector selects a part of a task's output. The zero value selects all attempts.
type OutputSelector struct {
	Attempt int    // if not 0, selects only the attempt with this number, counted from 1
	Fence   uint64 // if not 0, selects only the attempt with this fencing token
}

// OutputPage is one page of a task's output, as [Client.ReadOutput] yields it.
type OutputPage struct {
	Output []Output // in order
	// Attempts describes all selected attempts, oldest first, and whether their output is complete.
	Attempts []*taskraftv1.AttemptOutput
}

// ReadOutput iterates over the output that a task has written so far, oldest attempt first. To wait
// for more output, use [Client.Follow] instead. With [WithStale], any master can serve the read
// from its stored output. The iteration stops after the first error.
func (c *Client) ReadOutput(ctx context.Context, id uint64, sel OutputSelector, opts ...ReadOption) iter.Seq2[OutputPage, error] {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	return func(yield func(OutputPage, error) bool) {
		if sel.Attempt < 0 {
			yield(OutputPage{}, invalidArgument("read output", fieldError("attempt", "got %d, want 1 or more", sel.Attempt)))
			return
		}
		req := &taskraftv1.ReadOutputRequest{
			Id: id, Attempt: uint32(sel.Attempt), Fence: sel.Fence, PageSize: maxOutputPageBytes, Consistency: o.consistency, MinIndex: o.minIndex,
		}
		var cursor outputCursor
		for {
			resp, err := read(ctx, c, "read output", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ReadOutputResponse, error) {
				return taskraftv1.NewTaskServiceClient(conn).ReadOutput(ctx, req)
			})
			if err != nil {
				yield(OutputPage{}, err)
				return
			}
			req.PageToken = resp.GetNextPageToken()
			if !yield(OutputPage{Output: cursor.advance(resp.GetOutput()), Attempts: resp.GetAttempts()}, nil) || req.PageToken == "" {
				return
			}
		}
	}
}

// CopyOutput writes the standard output and standard error of a finished task's last attempt to
// stdout and stderr. t is the task's record with its result, as [Client.Wait] returns it. If the
// task ran a command and its result holds all of the output, CopyOutput makes no network call.
//
// It returns nil only if it has written every byte. If some output is missing, it writes the
// available output and returns [ErrOutputIncomplete]. Submit the task with CompleteOutput to
// prevent that.
func (c *Client) CopyOutput(ctx context.Context, t *taskraftv1.Task, stdout, stderr io.Writer) error {
	write := func(outputs ...Output) error {
		for _, o := range outputs {
			w := stdout
			if o.Stderr {
				w = stderr
			}
			if len(o.Data) == 0 {
				continue
			}
			if _, err := w.Write(o.Data); err != nil {
				return fmt.Errorf("copy the output of task %d: %w", t.GetId(), err)
			}
		}
		return nil
	}
	if out, errOut, ok := commandresult.LastAttemptOutput(t); ok {
		return write(Output{Data: out}, Output{Data: errOut, Stderr: true})
	}
	fence := t.GetAttempt().GetFence()
	if ended := t.GetEnded(); fence == 0 && len(ended) > 0 {
		fence = ended[len(ended)-1].GetFence()
	}
	if fence == 0 {
		return nil // the task never ran
	}
	var last *taskraftv1.AttemptOutput
	var written uint64
	for page, err := range c.ReadOutput(ctx, t.GetId(), OutputSelector{Fence: fence}) {
		if err == nil {
			err = write(page.Output...)
		}
		if err != nil {
			return err
		}
		for _, o := range page.Output {
			written += uint64(len(o.Data))
		}
		if len(page.Attempts) > 0 {
			last = page.Attempts[0]
		}
	}
	switch {
	case written < last.GetSize():
		return fmt.Errorf("task %d: %w: %d of %d bytes are missing", t.GetId(), ErrOutputIncomplete, last.GetSize()-written, last.GetSize())
	case !last.GetComplete():
		return fmt.Errorf("task %d: %w: anything after the first %d bytes is missing", t.GetId(), ErrOutputIncomplete, written)
	}
	return nil
}

// OutputSearch is a query for [Client.SearchOutput].
type OutputSearch struct {
	Text       string // plain text, without line breaks
	IgnoreCase bool
	Filter     string // selects the tasks, as for [Client.List]
	// PageTimeout limits each of the calls that the search makes. The default is no limit.
	PageTimeout time.Duration
	// Warn, if set, is called once for each distinct warning that lines may be missing from the
	// results.
	Warn func(warning string)
}

// SearchOutput iterates over the lines of stored output that contain a text, newest task first. It is a
// stale read by default. The iteration stops after the first error.
func (c *Client) SearchOutput(ctx context.Context, s OutputSearch, opts ...ReadOption) iter.Seq2[*taskraftv1.OutputLine, error] {
	const op = "search output"
	o := applyReadOptions(taskraftv1.Consistency_STALE, opts)
	warned := map[string]bool{}
	return iteratePages(func(token string) ([]*taskraftv1.OutputLine, string, error) {
		if bad := checkText(nil, "text", s.Text, "filter", s.Filter); bad != nil {
			return nil, "", invalidArgument(op, bad...)
		}
		ctx := ctx
		if s.PageTimeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, s.PageTimeout)
			defer cancel()
		}
		resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.SearchOutputResponse, error) {
			return taskraftv1.NewTaskServiceClient(conn).SearchOutput(ctx, &taskraftv1.SearchOutputRequest{
				Text: s.Text, Filter: s.Filter, IgnoreCase: s.IgnoreCase, PageSize: listPageSize, PageToken: token, Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		if w := resp.GetWarning(); w != "" && s.Warn != nil && !warned[w] {
			warned[w] = true
			s.Warn(w)
		}
		return resp.GetLines(), resp.GetNextPageToken(), err
	})
}

// outputCursor is the position after the last chunk that was received.
type outputCursor struct{ fence, offset uint64 }

// advance converts chunks to Output, and moves the cursor past them. It reports a gap before a
// chunk in Dropped.
func (cursor *outputCursor) advance(chunks []*taskraftv1.OutputChunk) []Output {
	var out []Output
	for _, c := range chunks {
		o := Output{
			Attempt: int(c.GetAttempt()), Fence: c.GetFence(), Stderr: c.GetStream() == taskraftv1.OutputStream_STDERR, Data: c.GetData(), End: c.GetEnd(),
		}
		if cursor.fence != c.GetFence() {
			cursor.offset = 0
		}
		if c.GetOffset() > cursor.offset {
			o.Dropped = c.GetOffset() - cursor.offset
		}
		cursor.fence = c.GetFence()
		cursor.offset = c.GetOffset() + uint64(len(c.GetData()))
		out = append(out, o)
	}
	return out
}
