package top

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TaskTimeline is one task with its timeline.
type TaskTimeline struct {
	*timeline.Life
	Task  *taskraftv1.Task
	Fault string // why the timeline could not be read
}

// timelineReader reads the timeline of one task. Each read fetches only the new events.
type timelineReader struct {
	task   uint64
	events timeline.EventReader
}

// read returns the current timeline of a task.
func (r *timelineReader) read(ctx context.Context, c *client.Client, id uint64) *TaskTimeline {
	if r.task != id {
		*r = timelineReader{task: id}
	}
	t, err := c.Get(ctx, id, client.WithStale())
	e, ok := errors.AsType[*client.Error](err)
	removed := ok && e.Reason == reason.Forgotten
	if removed {
		t = &taskraftv1.Task{Id: id}
	} else if err != nil {
		return &TaskTimeline{Fault: shortError(err)}
	}
	list := func(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
		resp, err := c.EventPage(ctx, client.EventQuery{Since: req.GetSince(), Task: req.GetTask(), Types: req.GetTypes()}, int(req.GetPageSize()))
		if e, ok := errors.AsType[*client.Error](err); ok && e.Code == codes.OutOfRange {
			return nil, status.Error(e.Code, e.Message)
		}
		return resp, err
	}
	if err := r.events.Read(ctx, list, t); err != nil {
		return &TaskTimeline{Fault: shortError(err)}
	}
	if removed { // the task's events may still be retained
		facts := r.events.Facts()
		t = timeline.TaskFromEvents(id, facts.Events)
		if t == nil {
			return &TaskTimeline{Fault: shortError(e)}
		}
		return &TaskTimeline{Life: timeline.Build(t, timeline.Facts{Events: facts.Events, Leaders: facts.Leaders}, time.Now()), Task: t}
	}
	// Read the task again, so that its state is at least as recent as the events.
	if t, err = c.Get(ctx, id, client.WithStale()); err != nil {
		return &TaskTimeline{Fault: shortError(err)}
	}
	facts := r.events.Facts()
	if t.GetState() == taskraftv1.TaskState_READY {
		if q, err := c.Queue(ctx, t.GetSpec().GetQueue(), client.WithStale()); err == nil { // the timeline also works without the queue
			facts.Queue = q
		}
	}
	return &TaskTimeline{Life: timeline.Build(t, facts, time.Now()), Task: t}
}

// displayName returns the task's command line, or else its kind.
func (tl *TaskTimeline) displayName() string {
	s := tl.Task.GetSpec()
	return show.Clean(cmp.Or(cmdline.FromPayload(s.GetKind(), s.GetPayload()), s.GetKind()))
}
