package client

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxWatchedTasks       = 1 << 16 // the masters' limit for one stream
	maxWatchIDsPerMessage = 10_000
	// watchIdleTimeout is how long the stream stays open when there is nothing to watch.
	watchIdleTimeout = 5 * time.Second
)

// taskWatcher waits for the tasks of handles to finish. It shares one WatchTasks stream to the
// leader among all handles, and closes the stream when it is idle.
type taskWatcher struct {
	client *Client

	mu      sync.Mutex
	handles map[uint64][]*Handle // keyed by task id
	// subscribed has the ids in w.handles that the current stream watches.
	subscribed map[uint64]struct{}
	// toSubscribe has the task ids to subscribe to, in order. Some of them may no longer be in
	// w.handles.
	toSubscribe   []uint64
	toUnsubscribe []uint64      // subscribed tasks that no handle watches any more
	running       bool          // the run goroutine is active
	wakeup        chan struct{} // signalled when there may be a request to send
	wg            sync.WaitGroup
}

func (w *taskWatcher) init(client *Client) {
	w.client = client
	w.handles = make(map[uint64][]*Handle)
	w.subscribed = make(map[uint64]struct{})
	w.wakeup = make(chan struct{}, 1)
}

// close fails the remaining handles. The client's closeCtx must be cancelled, and the batcher
// closed, so that no more handles are added.
func (w *taskWatcher) close() {
	w.wg.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, list := range w.handles {
		for _, h := range list {
			h.finish(nil, errClosed)
		}
	}
	clear(w.handles)
}

// watch starts to watch the tasks of handles that have a receipt.
func (w *taskWatcher) watch(handles []*Handle) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range handles {
		h.mu.Lock()
		id, finished := h.receipt.ID, h.stage == submitFinished
		h.mu.Unlock()
		if finished {
			continue
		}
		if w.handles[id] == nil {
			w.toSubscribe = append(w.toSubscribe, id)
		}
		w.handles[id] = append(w.handles[id], h)
	}
	w.wakeSender()
	if !w.running && len(w.handles) > 0 {
		w.running = true
		w.wg.Go(w.run)
	}
}

func (w *taskWatcher) wakeSender() {
	select {
	case w.wakeup <- struct{}{}:
	default:
	}
}

// unwatch stops watching the task id for h. It unsubscribes from the task if no other handle
// watches it.
func (w *taskWatcher) unwatch(id uint64, h *Handle) {
	w.mu.Lock()
	defer w.mu.Unlock()
	remaining := slices.DeleteFunc(w.handles[id], func(x *Handle) bool { return x == h })
	if len(remaining) > 0 {
		w.handles[id] = remaining
		return
	}
	delete(w.handles, id)
	if _, ok := w.subscribed[id]; ok {
		delete(w.subscribed, id)
		w.toUnsubscribe = append(w.toUnsubscribe, id)
		w.wakeSender()
	}
}

// run keeps a stream open, and reopens it as needed, until there is nothing to watch. An error that
// cannot be retried fails all handles.
func (w *taskWatcher) run() {
	for {
		err := w.client.leaderConn.Do(w.client.closeCtx, w.stream)
		w.mu.Lock()
		var failed []*Handle
		if err != nil {
			err = wrapError("watch tasks", err, false)
			for _, list := range w.handles {
				failed = append(failed, list...)
			}
			clear(w.handles)
		}
		done := len(w.handles) == 0
		w.running = !done
		w.mu.Unlock()
		for _, h := range failed {
			h.finish(nil, err)
		}
		if done {
			return
		}
	}
}

// stream is a leaderconn.Call that watches tasks on conn. It returns nil when the stream closes,
// which sendLoop causes after watchIdleTimeout without a task.
func (w *taskWatcher) stream(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := taskraftv1.NewTaskServiceClient(conn).WatchTasks(blobcall.WithBlobSupport(ctx))
	if err != nil {
		return err
	}
	seen := w.client.leaderConn.Position()
	first, err := s.Recv()
	if err != nil {
		return err
	}
	if leaderconn.PositionFromProto(first.GetPosition()).Before(seen) {
		return leaderconn.ErrStaleResponse
	}
	w.resubscribeAll()
	var sender sync.WaitGroup
	sender.Go(func() { w.sendLoop(ctx, s) })
	defer sender.Wait()
	defer cancel()
	for {
		m, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		w.client.leaderConn.Observe(leaderconn.PositionFromProto(m.GetPosition()))
		w.handleResponse(m)
	}
}

// resubscribeAll queues a subscription for every watched task. It is called for each new stream.
func (w *taskWatcher) resubscribeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.subscribed)
	w.toUnsubscribe, w.toSubscribe = nil, w.toSubscribe[:0]
	for id := range w.handles {
		w.toSubscribe = append(w.toSubscribe, id)
	}
	slices.Sort(w.toSubscribe)
	w.wakeSender()
}

// sendLoop sends subscription changes until ctx is done or the watcher is idle. It returns silently
// if a Send fails, because Recv reports why the stream has closed.
func (w *taskWatcher) sendLoop(ctx context.Context, s grpc.BidiStreamingClient[taskraftv1.WatchTasksRequest, taskraftv1.WatchTasksResponse]) {
	idle := time.NewTimer(watchIdleTimeout)
	defer idle.Stop()
	for {
		req := w.nextRequest()
		if len(req.GetIds())+len(req.GetForget()) > 0 {
			if s.Send(req) != nil {
				return
			}
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-w.wakeup:
			idle.Reset(watchIdleTimeout)
		case <-idle.C:
			if w.isIdle() {
				_ = s.CloseSend() // cannot fail, because the stream was open a moment ago
				return
			}
			idle.Reset(watchIdleTimeout)
		}
	}
}

func (w *taskWatcher) isIdle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.handles) == 0
}

// nextRequest removes task ids from w.toSubscribe and w.toUnsubscribe, and returns them as a
// request. It subscribes to only as many tasks as the masters' limits allow.
func (w *taskWatcher) nextRequest() *taskraftv1.WatchTasksRequest {
	w.mu.Lock()
	defer w.mu.Unlock()
	req := &taskraftv1.WatchTasksRequest{Forget: w.toUnsubscribe}
	w.toUnsubscribe = nil
	n := 0
	for ; n < len(w.toSubscribe) && len(req.Ids) < maxWatchIDsPerMessage && len(w.subscribed) < maxWatchedTasks; n++ {
		id := w.toSubscribe[n]
		if _, ok := w.subscribed[id]; !ok && w.handles[id] != nil {
			w.subscribed[id] = struct{}{}
			req.Ids = append(req.Ids, id)
		}
	}
	w.toSubscribe = w.toSubscribe[n:]
	if len(w.toSubscribe) == 0 {
		w.toSubscribe = nil
	}
	return req
}

// handleResponse finishes the handles of the tasks that m reports as finished, deleted or unknown.
func (w *taskWatcher) handleResponse(m *taskraftv1.WatchTasksResponse) {
	for _, t := range m.GetEnded() {
		for _, h := range w.remove(t.GetId()) {
			if t.GetResultBlob() == "" || h.finishedCh != nil { // RunAll downloads the results itself, one at a time
				h.finish(t, nil)
			} else {
				w.wg.Go(func() { h.finish(w.client.loadFinalResult(w.client.closeCtx, t)) })
			}
		}
	}
	for _, id := range m.GetForgotten() {
		w.fail(id, reason.Forgotten, "the task finished, and retention has removed its record, or it was deleted")
	}
	for _, id := range m.GetUnknown() {
		w.fail(id, reason.TaskNotFound, "no such task")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.toSubscribe) > 0 {
		w.wakeSender() // the stream may have capacity for more subscriptions
	}
}

// remove stops watching a task, and returns the handles that watched it.
func (w *taskWatcher) remove(id uint64) []*Handle {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.handles[id]
	delete(w.handles, id)
	delete(w.subscribed, id)
	return list
}

func (w *taskWatcher) fail(id uint64, errReason, message string) {
	for _, h := range w.remove(id) {
		h.finish(nil, &Error{
			Op: "watch task", Code: codes.NotFound, Reason: errReason, Message: message, Metadata: map[string]string{"id": strconv.FormatUint(id, 10)},
		})
	}
}
