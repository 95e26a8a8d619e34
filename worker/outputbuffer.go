package worker

import (
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxTailBytes   = 64 << 10 // bytes of one attempt's output; masters keep as much
	totalTailBytes = 16 << 20 // of all attempts' output
	minTailBytes   = 4 << 10
	maxChunkBytes  = 8 << 10

	chunkOverheadBytes   = 128 // counted for a chunk besides its data
	attemptOverheadBytes = 512 // counted for an attempt besides its output

	// Output and progress of running attempts are sent at most every flushInterval,
	// in messages of maxFlushBytes of output and maxFlushProgress states of progress.
	flushInterval    = 100 * time.Millisecond
	maxFlushBytes    = 128 << 10
	maxFlushProgress = 500

	// The last output of an attempt is sent with its report, faster than the rest
	// as long as there is credit: it grows by creditBytesPerSecond, in bytes a second.
	// Without credit it is uploaded before the report.
	maxCreditBytes       = 2 << 20
	creditBytesPerSecond = 2 << 20

	// outputRetention is how long the output of an attempt is kept after its outcome was
	// seen, and maxRetainedBytes how many bytes of such output: clients that follow the
	// attempt may have to get it from another leader.
	outputRetention  = 10 * time.Second
	maxRetainedBytes = 1 << 20
)

// outputBuffer holds the output and progress of the worker's attempts until they
// are sent. Sending is fair: the attempts take turns.
type outputBuffer struct {
	tailBytes, chunkBytes int             // bytes of one attempt's output, and of a chunk of it
	uploads               *outputUploader // nil: all output goes by the stream
	streamless            bool            // a push worker has no stream

	mu            sync.Mutex // after attemptTable.mu
	attempts      map[uint64]*attemptOutput
	pending       []*attemptOutput // with something to send
	retained      []*attemptOutput // their outcomes were seen; oldest first
	retainedBytes int
	credit        int
	creditTime    time.Time

	ready chan struct{} // holds a token when pending is not empty
}

func newOutputBuffer(slots int) *outputBuffer {
	tailBytes := min(max(totalTailBytes/slots, minTailBytes), maxTailBytes)
	return &outputBuffer{
		tailBytes: tailBytes, chunkBytes: min(maxChunkBytes, tailBytes/2), attempts: make(map[uint64]*attemptOutput),
		credit: maxCreditBytes, creditTime: time.Now(), ready: make(chan struct{}, 1),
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

func (b *outputBuffer) signal() { trySignal(b.ready) }

// resendAll has everything sent again, on a new stream.
func (b *outputBuffer) resendAll() {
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
	b.queueReuploads()
}

func (b *outputBuffer) resend(o *attemptOutput) {
	if o.pending {
		return
	}
	o.sentOffset, o.progressSent, o.endSent = o.nextOffset, false, false
	if len(o.chunks) > 0 {
		o.sentOffset = o.chunks[0].GetOffset()
	}
	b.enqueue(o)
}

// collect puts into m what is pending, as much as one message may hold.
func (b *outputBuffer) collect(m *taskraftv1.WorkerMessage) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evict(time.Now())
	remaining := maxFlushBytes
	for n := len(b.pending); n > 0 && remaining > 0 && len(m.Progress) < maxFlushProgress; n-- {
		o := b.pending[0]
		b.pending = b.pending[1:]
		if o.progress != nil && !o.progressSent {
			o.progressSent = true
			m.Progress = append(m.Progress, o.progress)
		}
		var bytes int
		m.Output, bytes = o.appendUnsent(m.GetOutput(), remaining)
		remaining -= bytes
		if o.hasUnsent() {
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

// appendFinal appends what was not yet sent of an attempt that has ended, and
// returns the bytes of it. Without credit only the end of the output is sent, and
// its data is dropped, unless it must be complete.
func (b *outputBuffer) appendFinal(o *attemptOutput, out []*taskraftv1.OutputChunk) ([]*taskraftv1.OutputChunk, int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !o.creditCharged && !b.chargeCredit(o) && !o.upload.complete {
		o.sentOffset = o.nextOffset
	}
	o.creditCharged = false
	return o.appendUnsent(out, maxTailBytes)
}

// chargeCredit takes the credit for an attempt's unsent output, if there is enough. Called with mu held.
func (b *outputBuffer) chargeCredit(o *attemptOutput) bool {
	now := time.Now()
	b.credit = min(b.credit+int(now.Sub(b.creditTime).Seconds()*creditBytesPerSecond), maxCreditBytes)
	b.creditTime = now
	unsent := int(min(o.nextOffset-o.sentOffset, uint64(o.bufferedBytes)))
	if o.creditCharged = b.credit >= unsent; o.creditCharged {
		b.credit -= unsent
	}
	return o.creditCharged
}

// endOutput notes that an attempt writes no more.
func (b *outputBuffer) endOutput(o *attemptOutput) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o.stopUpload()
	o.ended, o.ctx = true, nil
}

// retain notes that the outcome of an attempt was seen.
func (b *outputBuffer) retain(o *attemptOutput) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	o.expires, o.upload.recent = now.Add(outputRetention), nil // a new stream sends the kept output
	b.retained = append(b.retained, o)
	b.retainedBytes += o.bufferedBytes + attemptOverheadBytes
	b.evict(now)
}

// evict drops retained output that has expired, or for which there is no room.
// Called with mu held.
func (b *outputBuffer) evict(now time.Time) {
	n := 0
	for ; n < len(b.retained) && (b.retained[n].expires.Before(now) || b.retainedBytes > maxRetainedBytes); n++ {
		o := b.retained[n]
		b.retainedBytes -= o.bufferedBytes + attemptOverheadBytes
		delete(b.attempts, o.fence)
		o.chunks, o.bufferedBytes, o.sentOffset, o.endSent, o.progressSent = nil, 0, o.nextOffset, true, true
	}
	if n > 0 {
		clear(b.retained[:n])
		b.retained = b.retained[n:]
	}
}
