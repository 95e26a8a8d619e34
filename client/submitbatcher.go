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
	maxBatchCalls = 2                     // calls of the batcher under way,
	fastCall      = 10 * time.Millisecond // or one, while they take no longer
	maxPayload    = 768 << 10             // of payload in one of them; its limit is 1 MiB in all
	taskOverhead  = 256                   // counted for what a task has besides its payload
)

// submitter is the caller's side of one submit in the batcher: a submission of
// Submit, or the Handle of SubmitAsync.
type submitter interface {
	sending() (Task, bool) // false: it was abandoned; else its task counts as sent from now on
	callerContext() context.Context
	accept(Receipt)
	refuse(error)
}

// queuedSubmit waits for a call, and counts for size bytes of it.
type queuedSubmit struct {
	submitter
	size int
}

// sentSubmits are those of one call. The batcher keeps their tasks: a submitter may give up,
// and drop its own, before the call ends.
type sentSubmits struct {
	submitters []submitter
	tasks      []Task
}

// spareSubmits holds empty sentSubmits, for their memory.
var spareSubmits = sync.Pool{New: func() any { return new(sentSubmits) }}

func (s *sentSubmits) reset() {
	clear(s.submitters)
	clear(s.tasks)
	s.submitters, s.tasks = s.submitters[:0], s.tasks[:0]
}

// submitBatcher sends many submits in few calls. A call takes the submits that arrived while earlier
// calls were under way and their callers woke up, so a lone submit never waits.
type submitBatcher struct {
	c     *Client
	turns chan struct{} // holds a token for each call of submitAlone

	mu       sync.Mutex
	queue    []queuedSubmit
	inFlight int           // calls
	began    time.Time     // when the latest call did
	took     time.Duration // by the call that ended last
	closed   bool
	wg       sync.WaitGroup
}

// submit sends a task with that many bytes of payload, together with others if
// there are any.
func (b *submitBatcher) submit(s submitter, payload int) {
	if !b.enqueue(queuedSubmit{s, payload + taskOverhead}) {
		s.refuse(errClosed)
	}
}

// submitAlone sends a task in a call of its own, beside the shared calls.
func (b *submitBatcher) submitAlone(s submitter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		s.refuse(errClosed)
		return
	}
	b.wg.Go(func() {
		b.turns <- struct{}{}
		defer func() { <-b.turns }()
		if t, wanted := s.sending(); wanted {
			b.send([]submitter{s}, []Task{t})
		}
	})
}

// mayCall reports whether another call may be made beside those under way. While calls
// are fast, one after the other carries more tasks in each. Over a slow link, or
// behind large payloads, a submit must not wait for the whole call of others.
func (b *submitBatcher) mayCall() bool {
	return b.inFlight == 0 || b.inFlight < maxBatchCalls && max(b.took, time.Since(b.began)) > fastCall
}

// beginDirect reports whether a submit may make its own call at once, without the
// queue. endDirect must follow that call.
func (b *submitBatcher) beginDirect() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || !b.mayCall() || len(b.queue) > 0 {
		return false
	}
	b.inFlight++
	b.began = time.Now()
	return true
}

// endDirect ends a direct call: another takes its place if anything is queued.
func (b *submitBatcher) endDirect() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.took = time.Since(b.began)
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
	if b.mayCall() {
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
		s.refuse(errClosed)
	}
	b.wg.Wait()
}

// run makes calls until nothing is queued.
func (b *submitBatcher) run() {
	batch := spareSubmits.Get().(*sentSubmits)
	defer spareSubmits.Put(batch)
	for b.take(batch) {
		began, callers := time.Now(), newResuming()
		for _, s := range batch.submitters {
			if s, waits := s.(*submission); waits {
				s.resuming = callers
				callers.add()
			}
		}
		b.send(batch.submitters, batch.tasks)
		batch.reset()
		b.note(began)
		callers.wait()
		runtime.Gosched() // callers that were just answered can submit again, into the next call
	}
}

// note keeps how long a call took.
func (b *submitBatcher) note(began time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.took = time.Since(began)
}

// take fills an empty batch, without submits whose context has ended. False: the
// queue is empty, and the calling goroutine no longer counts as a call.
func (b *submitBatcher) take(batch *sentSubmits) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.queue) > 0 {
		n, bytes := 0, 0
		for ; n < len(b.queue) && len(batch.tasks) < maxBatch; n++ {
			s := b.queue[n]
			if len(batch.tasks) > 0 && bytes+s.size > maxPayload {
				break
			}
			if t, wanted := s.sending(); wanted {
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
			b.began = time.Now()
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
			b.c.warnIfOwnTask(s.callerContext(), &tasks[i], receipts[i])
			s.accept(receipts[i])
			if h, ok := s.(*Handle); ok {
				handles = append(handles, h)
			}
		}
		if len(handles) > 0 {
			b.c.watches.watch(handles)
		}
	case len(batch) > 1 && mayBeOneTask(err):
		half := len(batch) / 2
		b.send(batch[:half], tasks[:half])
		b.send(batch[half:], tasks[half:])
	default:
		for _, s := range batch {
			s.refuse(err)
		}
	}
}

func (b *submitBatcher) submitAll(tasks []Task) ([]Receipt, error) {
	if len(tasks) == 1 { // errors then name its fields without an index
		if bad := b.c.check(&tasks[0], ""); bad != nil {
			return nil, invalid("submit", bad...)
		}
		r, err := b.c.submitOne(b.c.life, &tasks[0])
		return []Receipt{r}, b.explain(err)
	}
	receipts, err := b.c.SubmitMany(b.c.life, tasks)
	return receipts, b.explain(err)
}

// explain adds errClosed to an error that only reports the end of the client's own
// context.
func (b *submitBatcher) explain(err error) error {
	if err != nil && b.c.life.Err() != nil && !errors.Is(err, ErrUncertain) {
		return errors.Join(errClosed, err)
	}
	return err
}

// mayBeOneTask reports whether a batch may be refused because of a single task.
func mayBeOneTask(err error) bool {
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
