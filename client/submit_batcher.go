package client

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// maxBatcherCalls limits the batcher's concurrent calls.
	maxBatcherCalls = 2
	// slowCallThreshold is the call duration up to which the batcher makes only one call at a time.
	slowCallThreshold = 10 * time.Millisecond
	// maxCallPayloadBytes limits the payloads in one call, whose whole message must fit into 1 MiB.
	maxCallPayloadBytes = 768 << 10
	// taskOverheadBytes is the size assumed for the fields of a task other than its payload.
	taskOverheadBytes = 256
)

// submitter is the caller's side of one submit in the batcher. It is a syncSubmit for Submit, and a
// Handle for SubmitAsync.
type submitter interface {
	// markSent marks the task as sent, and returns it. It returns false if the caller has abandoned
	// the submit, which must then be skipped.
	markSent() (Task, bool)
	callerContext() context.Context
	accept(Receipt)
	reject(error)
}

// queuedSubmit is a submit that waits for a call. size is its estimated number of bytes in that
// call.
type queuedSubmit struct {
	submitter
	size int
}

// submitGroup holds the submits that are sent together in one RPC. It has its own copies of the
// tasks, because a submitter drops its task if the caller's context is done during the RPC.
type submitGroup struct {
	submitters []submitter
	tasks      []Task
}

// submitGroupPool holds empty submitGroups, so that their slices are reused.
var submitGroupPool = sync.Pool{New: func() any { return new(submitGroup) }}

func (s *submitGroup) reset() {
	clear(s.submitters)
	clear(s.tasks)
	s.submitters, s.tasks = s.submitters[:0], s.tasks[:0]
}

// submitBatcher combines many submits into few calls. Each call carries the submits that arrived
// while earlier calls were in flight, or while the callers of those calls were waking up. A submit
// to an idle batcher is therefore sent without delay.
type submitBatcher struct {
	client          *Client
	separateCallSem chan struct{} // semaphore that limits the concurrent calls of submitSeparately

	mu               sync.Mutex
	queue            []queuedSubmit
	inFlight         int           // number of shared and direct calls in flight
	lastCallStart    time.Time     // when the latest call started
	lastCallDuration time.Duration // duration of the call that finished last
	closed           bool
	wg               sync.WaitGroup
}

// submit queues a task, which is sent together with any other queued tasks.
func (b *submitBatcher) submit(s submitter, payloadBytes int) {
	if !b.enqueue(queuedSubmit{s, payloadBytes + taskOverheadBytes}) {
		s.reject(errClosed)
	}
}

// submitSeparately sends a task in its own call, concurrently with the shared calls.
func (b *submitBatcher) submitSeparately(s submitter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		s.reject(errClosed)
		return
	}
	b.wg.Go(func() {
		b.separateCallSem <- struct{}{}
		defer func() { <-b.separateCallSem }()
		if t, wanted := s.markSent(); wanted {
			b.send([]submitter{s}, []Task{t})
		}
	})
}

// canStartCall reports whether another call may start in addition to those in flight. While calls
// are fast, making one at a time puts more tasks into each. Over a slow link or behind large
// payloads, a second call is allowed, so that a submit need not wait for the whole call of other
// tasks. The caller must hold b.mu.
func (b *submitBatcher) canStartCall() bool {
	return b.inFlight == 0 || (b.inFlight < maxBatcherCalls && max(b.lastCallDuration, time.Since(b.lastCallStart)) > slowCallThreshold)
}

// tryStartDirect reports whether a submit may make a direct call: an immediate RPC for its task
// alone, which bypasses the batcher's queue. If it returns true, the caller must call finishDirect
// after that RPC.
func (b *submitBatcher) tryStartDirect() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || !b.canStartCall() || len(b.queue) > 0 {
		return false
	}
	b.inFlight++
	b.lastCallStart = time.Now()
	return true
}

// finishDirect records that an RPC that tryStartDirect permitted has finished. If submits were
// queued in the meantime, it starts a goroutine that sends them together.
func (b *submitBatcher) finishDirect() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastCallDuration = time.Since(b.lastCallStart)
	if len(b.queue) > 0 && !b.closed {
		b.wg.Go(b.run)
	} else {
		b.inFlight--
	}
}

func (b *submitBatcher) enqueue(s queuedSubmit) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.queue = append(b.queue, s)
	if b.canStartCall() {
		b.inFlight++
		b.wg.Go(b.run)
	}
	return true
}

// close fails all queued and future submits, and waits for the batcher's goroutines. The client's
// closeCtx must already be cancelled.
func (b *submitBatcher) close() {
	b.mu.Lock()
	queue := b.queue
	b.queue, b.closed = nil, true
	b.mu.Unlock()
	for _, s := range queue {
		s.reject(errClosed)
	}
	b.wg.Wait()
}

// run sends shared calls until the queue is empty.
func (b *submitBatcher) run() {
	batch := submitGroupPool.Get().(*submitGroup)
	defer submitGroupPool.Put(batch)
	for b.dequeue(batch) {
		start, barrier := time.Now(), newWakeupBarrier()
		for _, s := range batch.submitters {
			if s, isSync := s.(*syncSubmit); isSync {
				s.barrier = barrier
				barrier.add()
			}
		}
		b.send(batch.submitters, batch.tasks)
		batch.reset()
		b.recordDuration(start)
		barrier.wait()
		runtime.Gosched() // lets the callers that just got their results join the next call
	}
}

// recordDuration records the duration of a call that has just finished.
func (b *submitBatcher) recordDuration(start time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastCallDuration = time.Since(start)
}

// dequeue moves submits from the queue to an empty batch, and skips those that were abandoned. It
// returns false if the queue is empty, in which case the calling goroutine no longer counts in
// b.inFlight.
func (b *submitBatcher) dequeue(batch *submitGroup) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.queue) > 0 {
		n, bytes := 0, 0
		for ; n < len(b.queue) && len(batch.tasks) < maxTasksPerCall; n++ {
			s := b.queue[n]
			if len(batch.tasks) > 0 && bytes+s.size > maxCallPayloadBytes {
				break
			}
			if t, wanted := s.markSent(); wanted {
				batch.submitters = append(batch.submitters, s.submitter)
				batch.tasks = append(batch.tasks, t)
				bytes += s.size
			}
		}
		clear(b.queue[:n])
		if n == len(b.queue) {
			b.queue = b.queue[:0]
		} else {
			b.queue = b.queue[n:]
		}
		if len(batch.tasks) > 0 {
			b.lastCallStart = time.Now()
			return true
		}
	}
	b.queue = nil
	b.inFlight--
	return false
}

// send submits a batch, and delivers the results to its submitters. The masters accept or reject a
// call as a whole, so send bisects a rejected batch until only the tasks that cause the rejection
// fail.
func (b *submitBatcher) send(batch []submitter, tasks []Task) {
	receipts, err := b.submitAll(tasks)
	switch {
	case err == nil:
		var handles []*Handle
		for i, s := range batch {
			b.client.warnIfOwnTask(s.callerContext(), &tasks[i], receipts[i])
			s.accept(receipts[i])
			if h, ok := s.(*Handle); ok {
				handles = append(handles, h)
			}
		}
		if len(handles) > 0 {
			b.client.watcher.watch(handles)
		}
	case len(batch) > 1 && mayBeCausedByOneTask(err):
		half := len(batch) / 2
		b.send(batch[:half], tasks[:half])
		b.send(batch[half:], tasks[half:])
	default:
		for _, s := range batch {
			s.reject(err)
		}
	}
}

func (b *submitBatcher) submitAll(tasks []Task) ([]Receipt, error) {
	// Use the RPC for a single task, so that errors name the task's fields without an index.
	if len(tasks) == 1 {
		if bad := b.client.check(&tasks[0], ""); bad != nil {
			return nil, invalidArgument("submit", bad...)
		}
		r, err := b.client.submitOne(b.client.closeCtx, &tasks[0])
		return []Receipt{r}, b.annotateClosed(err)
	}
	receipts, err := b.client.SubmitMany(b.client.closeCtx, tasks)
	return receipts, b.annotateClosed(err)
}

// annotateClosed adds errClosed to err if the Client has been closed, because err then only reports
// a cancelled context. It leaves ErrUncertain unchanged.
func (b *submitBatcher) annotateClosed(err error) error {
	if err != nil && b.client.closeCtx.Err() != nil && !errors.Is(err, ErrUncertain) {
		return errors.Join(errClosed, err)
	}
	return err
}

// mayBeCausedByOneTask reports whether the rejection of a batch may be due to a single task in it.
func mayBeCausedByOneTask(err error) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok || errors.Is(err, ErrUncertain) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return false
	}
	switch e.Reason {
	case "", reason.DiskLow, reason.MemoryLow, reason.Stopping, reason.NoLeader, reason.NotLeader, reason.Overloaded, reason.TooManyCalls:
		return false
	}
	return true
}
