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
	maxBatcherCalls     = 2                     // calls of the batcher under way,
	slowCallThreshold   = 10 * time.Millisecond // or one, while they take no longer
	maxCallPayloadBytes = 768 << 10             // of payload in one of them; its limit is 1 MiB in all
	taskOverheadBytes   = 256                   // counted for what a task has besides its payload
)

// submitter is the caller's side of one submit in the batcher: a submission of
// Submit, or the Handle of SubmitAsync.
type submitter interface {
	markSent() (Task, bool) // false: it was abandoned; else its task counts as sent from now on
	callerContext() context.Context
	accept(Receipt)
	reject(error)
}

// queuedSubmit waits for a call, and counts for size bytes of it.
type queuedSubmit struct {
	submitter
	size int
}

// submitGroup are those of one call. The batcher keeps their tasks: a submitter may give up,
// and drop its own, before the call ends.
type submitGroup struct {
	submitters []submitter
	tasks      []Task
}

// submitGroupPool holds empty submitGroup, for their memory.
var submitGroupPool = sync.Pool{New: func() any { return new(submitGroup) }}

func (s *submitGroup) reset() {
	clear(s.submitters)
	clear(s.tasks)
	s.submitters, s.tasks = s.submitters[:0], s.tasks[:0]
}

// submitBatcher sends many submits in few calls. A call takes the submits that arrived while earlier
// calls were under way and their callers woke up, so a lone submit never waits.
type submitBatcher struct {
	client          *Client
	separateCallSem chan struct{} // holds a token for each call of submitSeparately

	mu               sync.Mutex
	queue            []queuedSubmit
	inFlight         int           // calls
	lastCallStart    time.Time     // when the latest call did
	lastCallDuration time.Duration // by the call that ended last
	closed           bool
	wg               sync.WaitGroup
}

// submit sends a task with that many bytes of payload, together with others if
// there are any.
func (b *submitBatcher) submit(s submitter, payloadBytes int) {
	if !b.enqueue(queuedSubmit{s, payloadBytes + taskOverheadBytes}) {
		s.reject(errClosed)
	}
}

// submitSeparately sends a task in a call of its own, beside the shared calls.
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

// canStartCall reports whether another call may be made beside those under way. While calls
// are fast, one after the other carries more tasks in each. Over a slow link, or
// behind large payloads, a submit must not wait for the whole call of others.
func (b *submitBatcher) canStartCall() bool {
	return b.inFlight == 0 || b.inFlight < maxBatcherCalls && max(b.lastCallDuration, time.Since(b.lastCallStart)) > slowCallThreshold
}

// tryStartDirect reports whether a submit may make its own call at once, without the
// queue. finishDirect must follow that call.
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

// finishDirect ends a direct call: another takes its place if anything is queued.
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

// close fails what was not sent, and later submits, once the client's context has
// ended.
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

// run makes calls until nothing is queued.
func (b *submitBatcher) run() {
	batch := submitGroupPool.Get().(*submitGroup)
	defer submitGroupPool.Put(batch)
	for b.dequeue(batch) {
		start, barrier := time.Now(), newResumeBarrier()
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
		runtime.Gosched() // callers that were just answered can submit again, into the next call
	}
}

// recordDuration keeps how long a call took.
func (b *submitBatcher) recordDuration(start time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastCallDuration = time.Since(start)
}

// dequeue fills an empty batch, without submits whose context has ended. False: the
// queue is empty, and the calling goroutine no longer counts as a call.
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
				batch.submitters, batch.tasks = append(batch.submitters, s.submitter), append(batch.tasks, t)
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

// send submits a batch. A batch is accepted whole or not at all, so one that is
// refused is cut in two, until only the tasks that cause the refusal are refused.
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
	if len(tasks) == 1 { // errors then name its fields without an index
		if bad := b.client.check(&tasks[0], ""); bad != nil {
			return nil, invalidArgument("submit", bad...)
		}
		r, err := b.client.submitOne(b.client.closeCtx, &tasks[0])
		return []Receipt{r}, b.annotateClosed(err)
	}
	receipts, err := b.client.SubmitMany(b.client.closeCtx, tasks)
	return receipts, b.annotateClosed(err)
}

// annotateClosed adds errClosed to an error that only reports the end of the client's own
// context.
func (b *submitBatcher) annotateClosed(err error) error {
	if err != nil && b.client.closeCtx.Err() != nil && !errors.Is(err, ErrUncertain) {
		return errors.Join(errClosed, err)
	}
	return err
}

// mayBeCausedByOneTask reports whether a batch may be refused because of a single task.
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
