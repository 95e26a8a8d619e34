package leader

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// followGracePeriod is how long a new leader waits for output that it has not received, such as the
// final output of a task that has just finished. The worker resends that output when it attaches.
const followGracePeriod = 3 * time.Second

// workerOutputRetention is how long after the end of an attempt its worker can still resend the
// output.
const workerOutputRetention = 10 * time.Second

// FollowOptions specifies where a Follow starts and what it reports.
type FollowOptions struct {
	// Fence and Offset are the end of the output that the caller already has.
	Fence, Offset uint64
	// Resumed is set if the caller has followed the task before, possibly on another leader.
	Resumed bool
	// NoOutput omits the output.
	NoOutput bool
	// Once makes the first update the last. That update still waits for output that a worker is
	// about to resend after a leader change.
	Once bool
}

// FollowUpdate describes the changes to a task since the previous update.
type FollowUpdate struct {
	Task     *fsm.Task // the task's record if it has changed, otherwise nil
	Current  *fsm.Task // the task's record, always set
	Output   []Output
	Progress *Progress // progress of the current attempt if it has changed, otherwise nil
	Done     bool      // this is the last update
}

// Follow is a subscription to one task's state changes, progress and output. It is valid for one
// term of this master as the leader.
type Follow struct {
	e    *Engine
	l    *leadership
	id   uint64
	opts FollowOptions
	wake notify.Wakeup

	position outputPosition
	state    fsm.State
	fence    uint64
	progress *Progress
}

// Follow subscribes to a task, after a quorum has confirmed that this master is the leader. It
// fails with *NotLeaderError or the context's error.
func (e *Engine) Follow(ctx context.Context, id uint64, opts FollowOptions) (*Follow, error) {
	l, err := e.confirmLeadership(ctx)
	if err != nil {
		return nil, err
	}
	f := &Follow{e: e, l: l, id: id, opts: opts, wake: notify.NewWakeup(), position: outputPosition{opts.Fence, opts.Offset}}
	if opts.NoOutput {
		f.position.fence = math.MaxUint64
	}
	v := l.live
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.touch(id)
	t.follows = append(t.follows, f)
	v.followCount.Add(1)
	v.taskCount.Store(int64(len(v.tasks)))
	return f, nil
}

// Close cancels the subscription.
func (f *Follow) Close() {
	v := f.l.live
	v.mu.Lock()
	defer v.mu.Unlock()
	v.followCount.Add(-1)
	t := v.tasks[f.id] // a task stays in memory while it is followed
	t.follows = slices.DeleteFunc(t.follows, func(x *Follow) bool { return x == f })
	if len(t.follows) == 0 && t.progress == nil && t.end == (outputPosition{}) {
		v.remove(t)
		v.taskCount.Store(int64(len(v.tasks)))
	}
}

// Next waits for the next update. It returns a nil update if the task has no record. known then
// reports whether the task once existed. Next fails with *NotLeaderError if leadership is lost, or
// with the context's error.
func (f *Follow) Next(ctx context.Context) (u *FollowUpdate, known bool, p Position, err error) {
	for {
		t, known, p := f.e.lookUpTask(f.id)
		if t == nil {
			return nil, known, p, nil
		}
		u, grace := f.collectChanges(t)
		if u != nil {
			return u, known, p, nil
		}
		if err := f.waitForChange(ctx, grace); err != nil {
			return nil, false, Position{}, err
		}
	}
}

// waitForChange blocks until the task may have changed. A positive grace limits the wait.
func (f *Follow) waitForChange(ctx context.Context, grace time.Duration) error {
	var timeout <-chan time.Time
	if grace > 0 {
		timer := time.NewTimer(grace)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-f.wake:
	case <-timeout:
	case <-ctx.Done():
		return ctx.Err()
	case <-f.l.closed:
		return f.e.notLeaderError()
	}
	return nil
}

// collectChanges returns the changes since the previous update, given the task's current record t.
// It returns nil if nothing has changed, or if the update must wait for output that may still
// arrive. In the second case, grace is the remaining time to wait.
func (f *Follow) collectChanges(t *fsm.Task) (u *FollowUpdate, grace time.Duration) {
	out, endedOutputFence, progress := f.l.live.read(f.id, f.position)
	u = &FollowUpdate{Current: t, Output: out}
	if t.State != f.state || t.Fence != f.fence {
		u.Task = t
	}
	if progress != nil && progress != f.progress && progress.Fence == t.Fence {
		u.Progress = progress
	}
	switch {
	case f.opts.Once:
		if len(out) == 0 {
			grace = f.resentOutputGrace(t, endedOutputFence)
		}
		if grace > 0 {
			return nil, grace
		}
		u.Done, u.Task = true, t
	case t.State.Terminal():
		grace = f.lastOutputGrace(t, endedOutputFence)
		if grace == 0 {
			u.Done, u.Task = true, t
		} else {
			u.Task = nil // report the terminal state together with the final output
		}
	}
	if u.Task == nil && u.Progress == nil && len(u.Output) == 0 {
		return nil, grace
	}
	if n := len(out); n > 0 {
		f.position = positionAfter(out[n-1])
	}
	if u.Task != nil {
		f.state, f.fence = t.State, t.Fence
	}
	if u.Progress != nil {
		f.progress = progress
	}
	return u, 0
}

// lastOutputGrace returns how much longer to wait for the last output of a terminal task.
func (f *Follow) lastOutputGrace(t *fsm.Task, endedOutputFence uint64) time.Duration {
	n := len(t.Ended)
	if !f.opts.Resumed || f.opts.NoOutput || n == 0 || endedOutputFence == t.Ended[n-1].Fence {
		return 0
	}
	return max(followGracePeriod-(f.e.mono()-f.l.startedAt), 0)
}

// resentOutputGrace returns how much longer to wait for the first output of an attempt that started
// under another leader. It returns 0 if the worker no longer has that output.
func (f *Follow) resentOutputGrace(t *fsm.Task, endedOutputFence uint64) time.Duration {
	fence := t.Fence
	startedAt := t.StartedAt
	endedAt := f.l.loadedAt
	if n := len(t.Ended); fence == 0 && n > 0 {
		last := &t.Ended[n-1]
		fence = last.Fence
		startedAt = last.StartedAt
		endedAt = last.At
	}
	if f.opts.NoOutput || fence == 0 || fence == endedOutputFence || startedAt > f.l.loadedAt || endedAt < f.l.loadedAt-int64(workerOutputRetention) {
		return 0
	}
	return max(followGracePeriod-(f.e.mono()-f.l.startedAt), 0)
}
