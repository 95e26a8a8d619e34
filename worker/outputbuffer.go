package worker

import (
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxKeep  = 64 << 10 // bytes of one attempt's output; masters keep as much
	allKeep  = 16 << 20 // of all attempts' output
	minKeep  = 4 << 10
	maxChunk = 8 << 10

	chunkCost   = 128 // counted for a chunk besides its data
	attemptCost = 512 // counted for an attempt besides its output

	// Output and progress of running attempts are sent at most every flushInterval,
	// in messages of flushBytes of output and flushProgress states of progress.
	flushInterval = 100 * time.Millisecond
	flushBytes    = 128 << 10
	flushProgress = 500

	// The last output of an attempt is sent with its report, faster than the rest
	// as long as there is credit: it grows by creditRate, in bytes a second.
	// Without credit it is uploaded before the report.
	maxCredit  = 2 << 20
	creditRate = 2 << 20

	// retention is how long the output of an attempt is kept after its outcome was
	// seen, and maxRetained how many bytes of such output: clients that follow the
	// attempt may have to get it from another leader.
	retention   = 10 * time.Second
	maxRetained = 1 << 20
)

// outputBuffer holds the output and progress of the worker's attempts until they
// are sent. Sending is fair: the attempts take turns.
type outputBuffer struct {
	keep, chunk int       // bytes of one attempt's output, and of a chunk of it
	uploads     *uploader // nil: all output goes by the stream
	streamless  bool      // a push worker has no stream

	mu            sync.Mutex // after table.mu
	attempts      map[uint64]*attemptOutput
	pending       []*attemptOutput // with something to send
	retained      []*attemptOutput // their outcomes were seen; oldest first
	retainedBytes int
	credit        int
	creditAt      time.Time

	ready chan struct{} // holds a token when pending is not empty
}

func newOutputBuffer(slots int) *outputBuffer {
	keep := min(max(allKeep/slots, minKeep), maxKeep)
	return &outputBuffer{
		keep: keep, chunk: min(maxChunk, keep/2), attempts: make(map[uint64]*attemptOutput),
		credit: maxCredit, creditAt: time.Now(), ready: make(chan struct{}, 1),
	}
}

// enqueue makes an attempt's output pending. Called with mu held.
func (b *outputBuffer) enqueue(o *attemptOutput) {
	if !o.pending && !b.streamless {
		o.pending = true
		b.pending = append(b.pending, o)
		b.signal()
	}
}

func (b *outputBuffer) signal() { putToken(b.ready) }

// restart has everything sent again, on a new stream.
func (b *outputBuffer) restart() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evict(time.Now())
	for _, o := range b.pending {
		o.pending = false
	}
	b.pending = nil
	for _, o := range b.retained { // first: these are dropped soon
		b.resend(o)
	}
	for _, o := range b.attempts {
		b.resend(o)
	}
	b.uploadAgain()
}

func (b *outputBuffer) resend(o *attemptOutput) {
	if o.pending {
		return
	}
	o.sent, o.progressSent, o.endSent = o.next, false, false
	if len(o.chunks) > 0 {
		o.sent = o.chunks[0].GetOffset()
	}
	b.enqueue(o)
}

// collect puts into m what is pending, as much as one message may hold.
func (b *outputBuffer) collect(m *taskraftv1.WorkerMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evict(time.Now())
	left := flushBytes
	for n := len(b.pending); n > 0 && left > 0 && len(m.Progress) < flushProgress; n-- {
		o := b.pending[0]
		b.pending = b.pending[1:]
		if o.progress != nil && !o.progressSent {
			o.progressSent = true
			m.Progress = append(m.Progress, o.progress)
		}
		var bytes int
		m.Output, bytes = o.appendUnsent(m.GetOutput(), left)
		left -= bytes
		if o.unsent() {
			b.pending = append(b.pending, o)
		} else {
			o.pending = false
		}
	}
	if len(b.pending) > 0 {
		b.signal()
	} else {
		b.pending = nil
	}
}

// appendLast appends what was not yet sent of an attempt that has ended, and
// returns the bytes of it. Without credit only the end of the output is sent, and
// its data is dropped, unless it must be complete.
func (b *outputBuffer) appendLast(o *attemptOutput, out []*taskraftv1.OutputChunk) ([]*taskraftv1.OutputChunk, int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !o.paid && !b.pay(o) && !o.up.complete {
		o.sent = o.next
	}
	o.paid = false
	return o.appendUnsent(out, maxKeep)
}

// pay takes the credit for an attempt's unsent output, if there is enough. Called with mu held.
func (b *outputBuffer) pay(o *attemptOutput) bool {
	now := time.Now()
	b.credit = min(b.credit+int(now.Sub(b.creditAt).Seconds()*creditRate), maxCredit)
	b.creditAt = now
	unsent := int(min(o.next-o.sent, uint64(o.bytes)))
	if o.paid = b.credit >= unsent; o.paid {
		b.credit -= unsent
	}
	return o.paid
}

// end notes that an attempt writes no more.
func (b *outputBuffer) end(o *attemptOutput) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o.stopUpload()
	o.ended, o.ctx = true, nil
}

// settled notes that the outcome of an attempt was seen.
func (b *outputBuffer) settled(o *attemptOutput) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	o.expires, o.up.recent = now.Add(retention), nil // a new stream sends the kept output
	b.retained = append(b.retained, o)
	b.retainedBytes += o.bytes + attemptCost
	b.evict(now)
}

// evict drops retained output that has expired, or for which there is no room.
// Called with mu held.
func (b *outputBuffer) evict(now time.Time) {
	n := 0
	for ; n < len(b.retained) && (b.retained[n].expires.Before(now) || b.retainedBytes > maxRetained); n++ {
		o := b.retained[n]
		b.retainedBytes -= o.bytes + attemptCost
		delete(b.attempts, o.fence)
		o.chunks, o.bytes, o.sent, o.endSent, o.progressSent = nil, 0, o.next, true, true
	}
	if n > 0 {
		clear(b.retained[:n])
		b.retained = b.retained[n:]
	}
}
