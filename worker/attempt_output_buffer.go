package worker

import (
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxTailBytes   = 64 << 10 // buffered output of one attempt; the masters keep the same amount
	totalTailBytes = 16 << 20 // buffered output of all attempts
	minTailBytes   = 4 << 10
	maxChunkBytes  = 8 << 10

	chunkOverheadBytes   = 128 // charged for each chunk in addition to its data
	attemptOverheadBytes = 512 // charged for each retained attempt in addition to its output

	// The output and progress of running attempts are sent at most once per flushInterval. One
	// message carries up to maxFlushBytes of output and maxFlushProgress progress updates.
	flushInterval    = 100 * time.Millisecond
	maxFlushBytes    = 128 << 10
	maxFlushProgress = 500

	// The final output of an attempt is sent with its report, and bypasses the flush limits. A
	// token bucket, the credit, limits such output: it holds up to maxCreditBytes and refills at
	// creditBytesPerSecond. Without enough credit, the output is uploaded before the report.
	maxCreditBytes       = 2 << 20
	creditBytesPerSecond = 2 << 20

	// outputRetention is how long the output of an attempt is retained after its outcome has
	// arrived, and maxRetainedBytes limits all such output. After a failover, clients that follow
	// the attempt may need its output from the new leader.
	outputRetention  = 10 * time.Second
	maxRetainedBytes = 1 << 20
)

// outputBuffer holds the output and progress of the worker's attempts until they are sent. For
// fairness, it serves the attempts round-robin.
type outputBuffer struct {
	tailBytes, chunkBytes int             // size limits for one attempt's buffered output, and for one chunk
	uploads               *outputUploader // if nil, all output is sent on the stream
	hasNoStream           bool            // true for a push worker, which has no stream

	mu                sync.Mutex // lock order: after attemptTable.mu
	attempts          map[uint64]*attemptOutput
	pending           []*attemptOutput // attempts that have something to send
	retained          []*attemptOutput // attempts whose outcomes have arrived, oldest first
	retainedBytes     int
	finalOutputCredit int
	creditTime        time.Time

	ready chan struct{} // signalled when pending is not empty
}

func newOutputBuffer(slots int) *outputBuffer {
	tailBytes := min(max(totalTailBytes/slots, minTailBytes), maxTailBytes)
	return &outputBuffer{
		tailBytes: tailBytes, chunkBytes: min(maxChunkBytes, tailBytes/2), attempts: make(map[uint64]*attemptOutput),
		finalOutputCredit: maxCreditBytes, creditTime: time.Now(), ready: make(chan struct{}, 1),
	}
}

// enqueue adds o to the pending list, unless it is already there or the worker has no stream. The
// caller must hold b.mu.
func (b *outputBuffer) enqueue(o *attemptOutput) {
	if !o.pending && !b.hasNoStream {
		o.pending = true
		b.pending = append(b.pending, o)
		b.signal()
	}
}

func (b *outputBuffer) signal() { trySignal(b.ready) }

// resendAll marks all buffered output and progress as unsent. It is called for a new stream.
func (b *outputBuffer) resendAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.evict(time.Now())
	for _, o := range b.pending {
		o.pending = false
	}
	b.pending = nil
	for _, o := range b.retained { // these go first, because they expire soon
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
	o.sentOffset = o.nextOffset
	o.progressSent = false
	o.endSent = false
	if len(o.chunks) > 0 {
		o.sentOffset = o.chunks[0].GetOffset()
	}
	b.enqueue(o)
}

// collect moves as much pending output and progress into m as one message may hold.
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

// appendFinal appends the unsent output of a finished attempt to out, and also returns its size.
// Such output is rate limited (see maxCreditBytes). If it exceeds the limit, appendFinal skips the
// data and appends only the end marker, unless the attempt requires complete output.
func (b *outputBuffer) appendFinal(o *attemptOutput, out []*taskraftv1.OutputChunk) ([]*taskraftv1.OutputChunk, int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !o.creditCharged && !b.chargeFinalOutput(o) && !o.upload.complete {
		o.sentOffset = o.nextOffset
	}
	o.creditCharged = false
	return o.appendUnsent(out, maxTailBytes)
}

// chargeFinalOutput counts the unsent output of o against the token bucket that limits the output
// sent with reports. It refills the bucket first. It returns false and deducts nothing if the
// bucket holds too little. The caller must hold b.mu.
func (b *outputBuffer) chargeFinalOutput(o *attemptOutput) bool {
	now := time.Now()
	b.finalOutputCredit = min(b.finalOutputCredit+int(now.Sub(b.creditTime).Seconds()*creditBytesPerSecond), maxCreditBytes)
	b.creditTime = now
	unsent := int(min(o.nextOffset-o.sentOffset, uint64(o.bufferedBytes)))
	o.creditCharged = b.finalOutputCredit >= unsent
	if o.creditCharged {
		b.finalOutputCredit -= unsent
	}
	return o.creditCharged
}

// endOutput closes an attempt's output to further writes, and stops its upload.
func (b *outputBuffer) endOutput(o *attemptOutput) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o.stopUpload()
	o.ended, o.ctx = true, nil
}

// retain starts the retention period of an attempt's output. It is called when the attempt's
// outcome has arrived.
func (b *outputBuffer) retain(o *attemptOutput) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	// Discard the copies of uploaded chunks. If the leader changes from now on, the new stream
	// resends the last output from o.chunks.
	o.expires, o.upload.recentlyAcked = now.Add(outputRetention), nil
	b.retained = append(b.retained, o)
	b.retainedBytes += o.bufferedBytes + attemptOverheadBytes
	b.evict(now)
}

// evict discards retained output that has expired or exceeds maxRetainedBytes. The caller must hold
// b.mu.
func (b *outputBuffer) evict(now time.Time) {
	n := 0
	for ; n < len(b.retained) && (b.retained[n].expires.Before(now) || b.retainedBytes > maxRetainedBytes); n++ {
		o := b.retained[n]
		b.retainedBytes -= o.bufferedBytes + attemptOverheadBytes
		delete(b.attempts, o.fence)
		o.chunks = nil
		o.bufferedBytes = 0
		o.sentOffset = o.nextOffset
		o.endSent = true
		o.progressSent = true
	}
	if n > 0 {
		clear(b.retained[:n])
		b.retained = b.retained[n:]
	}
}
