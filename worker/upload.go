package worker

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxUploadChunkBytes = 64 << 10
	// One attempt can have maxAttemptUploadBytes bytes waiting. When all together have maxTotalUploadBytes, each gets only minTailBytes.
	maxAttemptUploadBytes = 2 * maxUploadRequestBytes
	maxTotalUploadBytes   = 32 << 20
	// uploadGracePeriod is how long a report waits for output that need not be complete, or whose attempt is over.
	uploadGracePeriod = 2 * time.Second
)

// outputUpload is the output of an attempt that goes to the masters by WriteOutput, which acknowledges it. That is
// the way of complete output, of more output than the stream has room for, and of a push worker's. While it
// is active, the stream carries none of the attempt's output. It is guarded by outputBuffer.mu.
type outputUpload struct {
	complete     bool // writes wait for room
	active       bool
	closed       bool // it takes no more, and stops when its chunks are stored
	limitReached bool // the masters store no more

	chunks       []*taskraftv1.OutputChunk
	inFlight     int    // so many of them are in a call
	bytes        int    // in chunks, with their cost
	storedOffset uint64 // offset behind what was acknowledged
	listed       bool   // in outputUploader.waiting

	recent []*taskraftv1.OutputChunk // see remember

	dequeued chan struct{} // closed when chunks are removed; nil: nobody waits
}

func chunkEnd(c *taskraftv1.OutputChunk) uint64 { return c.GetOffset() + uint64(len(c.GetData())) }

// offerToUpload gives the upload the next piece of output, after waiting for room if the output must be complete. Called
// with mu held, like all that follows but flush.
func (o *attemptOutput) offerToUpload(s taskraftv1.OutputStream, p []byte) {
	b, u := o.buffer, &o.upload
	if !u.active && !u.limitReached && !o.isUploadFull() && (u.complete || b.streamless || o.bufferedBytes+len(p) > b.tailBytes/2) {
		o.startUpload()
	}
	for u.active && !u.closed && o.isUploadFull() {
		if !u.complete || !o.awaitDequeue(o.ctx.Done()) {
			u.closed = o.isUploadFull() || u.closed // room may have come at the same time
		}
	}
	if u.active && !u.closed && !o.ended {
		o.queueForUpload(s, o.nextOffset, p)
	}
}

func (o *attemptOutput) isUploadFull() bool {
	return o.upload.bytes >= maxAttemptUploadBytes || o.buffer.uploads.bytes >= maxTotalUploadBytes && (o.upload.bytes >= minTailBytes || !o.upload.complete && !o.upload.active)
}

// startUpload begins with the kept output, also if the stream has sent it: a call can overtake the stream.
func (o *attemptOutput) startUpload() {
	o.upload.active, o.upload.closed = true, false
	for _, c := range o.chunks {
		if chunkEnd(c) > o.upload.storedOffset {
			o.queueForUpload(c.GetStream(), c.GetOffset(), c.GetData())
		}
	}
}

// queueForUpload copies at most maxUploadChunkBytes bytes into the upload, and returns their chunk.
func (o *attemptOutput) queueForUpload(s taskraftv1.OutputStream, offset uint64, p []byte) *taskraftv1.OutputChunk {
	u, size := &o.upload, len(p)
	if n := len(u.chunks); n == u.inFlight || u.chunks[n-1].GetStream() != s || len(u.chunks[n-1].GetData())+len(p) > maxUploadChunkBytes {
		u.chunks = append(u.chunks, &taskraftv1.OutputChunk{Task: o.task, Fence: o.fence, Attempt: o.attempt, Offset: offset, Stream: s})
		size += chunkOverheadBytes
	}
	c := u.chunks[len(u.chunks)-1]
	c.Data, u.bytes = append(c.Data, p...), u.bytes+size
	o.buffer.uploads.add(o, size)
	return c
}

// awaitDequeue unlocks mu until chunks are removed. It reports false if done is closed first.
func (o *attemptOutput) awaitDequeue(done <-chan struct{}) bool {
	if o.upload.dequeued == nil {
		o.upload.dequeued = make(chan struct{})
	}
	dequeued := o.upload.dequeued
	o.buffer.uploads.expedite()
	o.buffer.mu.Unlock()
	defer o.buffer.mu.Lock()
	select {
	case <-dequeued:
		return true
	case <-done:
		return false
	}
}

// acknowledge takes the answer to a call: the masters store the attempt's output up to a limit.
func (o *attemptOutput) acknowledge(limit uint64) {
	u := &o.upload
	if u.inFlight == 0 { // it was stopped meanwhile
		return
	}
	end := chunkEnd(u.chunks[u.inFlight-1])
	u.storedOffset, u.limitReached = min(end, limit), end > limit
	if !u.complete && limit > 0 {
		o.retainAcked(u.chunks[:u.inFlight])
	}
	o.dequeue(u.inFlight)
	if u.limitReached || u.closed && len(u.chunks) == 0 {
		o.stopUpload()
	}
}

func (o *attemptOutput) dequeue(n int) {
	u, size := &o.upload, n*chunkOverheadBytes
	for _, c := range u.chunks[:n] {
		size += len(c.GetData())
	}
	clear(u.chunks[:n])
	u.chunks, u.inFlight, u.bytes = u.chunks[n:], 0, u.bytes-size
	o.buffer.uploads.bytes -= size
	if u.dequeued != nil {
		close(u.dequeued)
		u.dequeued = nil
	}
}

// stopUpload leaves the output that is not stored to the stream.
func (o *attemptOutput) stopUpload() {
	if !o.upload.active {
		return
	}
	o.upload.active = false
	o.dequeue(len(o.upload.chunks))
	for _, c := range o.chunks {
		if chunkEnd(c) <= o.upload.storedOffset {
			o.sentOffset = max(o.sentOffset, chunkEnd(c))
		}
	}
	o.buffer.enqueue(o)
}

// flush ends the output of an attempt whose handler has returned, and waits for its upload. It returns the report
// to send: a task is handed back rather than completed without the output that it asks for.
func (o *attemptOutput) flush(t *Task, r report) report {
	b, u := o.buffer, &o.upload
	inResult := u.complete && !b.streamless && t.Kind == commandresult.Kind && resultHasAllOutput(r)
	b.mu.Lock()
	defer b.mu.Unlock()
	if o.ended { // it was handed back already
		return r
	}
	o.ended = true
	byStream := !u.active && !b.streamless && (u.complete || b.uploads == nil || b.chargeCredit(o))
	if o.nextOffset == 0 || byStream || inResult && len(o.chunks) > 0 && o.chunks[0].GetOffset() <= u.storedOffset {
		return r // the rest goes with the report
	}
	if u.active && u.closed { // it lacks the newest output
		o.drainUpload()
	}
	if o.ctx == nil {
		return r
	}
	if !u.active {
		o.startUpload()
	}
	o.queueForUpload(taskraftv1.OutputStream_OUTPUT_STREAM_UNSPECIFIED, o.nextOffset, nil).End, u.closed = true, true
	if !o.drainUpload() && u.complete && r.complete != nil {
		return releaseReport(t)
	}
	return r
}

// drainUpload waits until a closed upload has stopped. It reports false if it had to stop it.
func (o *attemptOutput) drainUpload() bool {
	for keepWaiting := o.upload.complete; keepWaiting && o.upload.active; {
		keepWaiting = o.awaitDequeue(o.ctx.Done())
	}
	grace, cancel := context.WithTimeout(o.buffer.uploads.workerCtx, uploadGracePeriod)
	defer cancel()
	for o.upload.active {
		if !o.awaitDequeue(grace.Done()) {
			o.stopUpload()
			return false
		}
	}
	return true
}

// resultHasAllOutput reports whether the result of a command has all of its output.
func resultHasAllOutput(r report) bool {
	result := r.complete.GetResult()
	if r.fail != nil {
		result = r.fail.GetResult()
	}
	_, _, whole := commandresult.CompleteOutput(result)
	return whole
}
