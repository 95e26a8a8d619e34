package worker

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxUploadChunkBytes = 64 << 10
	// One attempt can queue maxAttemptUploadBytes for upload. Once all attempts together have
	// queued maxTotalUploadBytes, each can queue only minTailBytes.
	maxAttemptUploadBytes = 2 * maxUploadRequestBytes
	maxTotalUploadBytes   = 32 << 20
	// uploadGracePeriod is how long a report waits for the upload of output that need not be
	// complete, or whose attempt has been cancelled.
	uploadGracePeriod = 2 * time.Second
)

// outputUpload queues the output of one attempt for the WriteOutput RPC, which the masters
// acknowledge. Output normally travels on the worker's stream instead. An upload is used in these
// cases:
//   - The task requires complete output.
//   - The handler writes more output than the stream's buffer and rate limit allow.
//   - The worker is a push worker, which has no stream.
//
// While the upload is active, the stream carries none of the attempt's output. An outputUpload is
// guarded by outputBuffer.mu.
type outputUpload struct {
	complete     bool // no output may be dropped, so writes block while the queue is full
	active       bool
	closed       bool // accepts no more output, and stops once its chunks are stored
	limitReached bool // the masters store no more output of this attempt

	chunks       []*taskraftv1.OutputChunk
	inFlight     int    // number of leading chunks that are in a request
	bytes        int    // size of chunks, including chunkOverheadBytes for each
	storedOffset uint64 // offset after the last byte that the masters have stored
	isScheduled  bool   // the attempt is in the uploader's list outputUploader.waiting

	// recentlyAcked holds the newest acknowledged chunks. They are uploaded again if the leader
	// changes.
	recentlyAcked []*taskraftv1.OutputChunk

	dequeued chan struct{} // closed when chunks are removed; nil if no goroutine is waiting
}

func chunkEnd(c *taskraftv1.OutputChunk) uint64 { return c.GetOffset() + uint64(len(c.GetData())) }

// offerToUpload queues p for upload if the attempt's output is being uploaded. It starts an upload
// if the output must be complete, if the worker has no stream, or if the output would fill more
// than half of the attempt's buffer. If the queue is full, it waits when the output must be
// complete, and otherwise closes the upload.
//
// The caller must hold outputBuffer.mu. The same goes for all further methods in this file except
// flush.
func (o *attemptOutput) offerToUpload(s taskraftv1.OutputStream, p []byte) {
	b, u := o.buffer, &o.upload
	if !u.active && !u.limitReached && !o.isUploadFull() && (u.complete || b.hasNoStream || o.bufferedBytes+len(p) > b.tailBytes/2) {
		o.startUpload()
	}
	for u.active && !u.closed && o.isUploadFull() {
		if !u.complete || !o.awaitDequeue(o.ctx.Done()) {
			// Check the queue again before closing the upload, because space may have become free
			// just as the wait was cancelled.
			u.closed = o.isUploadFull() || u.closed
		}
	}
	if u.active && !u.closed && !o.ended {
		o.queueForUpload(s, o.nextOffset, p)
	}
}

func (o *attemptOutput) isUploadFull() bool {
	return o.upload.bytes >= maxAttemptUploadBytes || (o.buffer.uploads.bytes >= maxTotalUploadBytes && (o.upload.bytes >= minTailBytes || (!o.upload.complete && !o.upload.active)))
}

// startUpload activates the upload, and queues all buffered output that the masters have not stored
// yet. It queues even the output that was already sent on the stream, because an upload request can
// reach the leader before the stream's messages do.
func (o *attemptOutput) startUpload() {
	o.upload.active, o.upload.closed = true, false
	for _, c := range o.chunks {
		if chunkEnd(c) > o.upload.storedOffset {
			o.queueForUpload(c.GetStream(), c.GetOffset(), c.GetData())
		}
	}
}

// queueForUpload copies p, which must not exceed maxUploadChunkBytes, into the upload queue. It
// returns the chunk that holds p.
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

// awaitDequeue releases outputBuffer.mu until chunks are removed from the upload queue. It returns
// false if done is closed first.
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

// acknowledge handles the response to a request, and removes the chunks that were in flight. limit
// is the offset up to which the masters store the attempt's output.
func (o *attemptOutput) acknowledge(limit uint64) {
	u := &o.upload
	if u.inFlight == 0 { // the upload was stopped during the request
		return
	}
	end := chunkEnd(u.chunks[u.inFlight-1])
	u.storedOffset, u.limitReached = min(end, limit), end > limit
	if !u.complete && limit > 0 {
		o.retainAcked(u.chunks[:u.inFlight])
	}
	o.dequeue(u.inFlight)
	if u.limitReached || (u.closed && len(u.chunks) == 0) {
		o.stopUpload()
	}
}

func (o *attemptOutput) dequeue(n int) {
	u, size := &o.upload, n*chunkOverheadBytes
	for _, c := range u.chunks[:n] {
		size += len(c.GetData())
	}
	clear(u.chunks[:n])
	u.chunks = u.chunks[n:]
	u.inFlight = 0
	u.bytes -= size
	o.buffer.uploads.bytes -= size
	if u.dequeued != nil {
		close(u.dequeued)
		u.dequeued = nil
	}
}

// stopUpload deactivates the upload and discards its queue. The stream then sends the part of the
// buffered tail that the masters have not stored.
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

// flush closes the output of an attempt whose handler has returned, and waits for its upload. It
// returns the report to send. That is r, unless the task requires complete output that could not be
// stored: the task is then released instead of completed.
func (o *attemptOutput) flush(t *Task, r report) report {
	b, u := o.buffer, &o.upload
	inResult := u.complete && !b.hasNoStream && t.Kind == commandresult.Kind && resultHasAllOutput(r)
	b.mu.Lock()
	defer b.mu.Unlock()
	if o.ended { // the attempt has already been released
		return r
	}
	o.ended = true
	byStream := !u.active && !b.hasNoStream && (u.complete || b.uploads == nil || b.chargeFinalOutput(o))
	if o.nextOffset == 0 || byStream || (inResult && len(o.chunks) > 0 && o.chunks[0].GetOffset() <= u.storedOffset) {
		return r // the remaining output is sent with the report
	}
	// An upload that was closed because its queue was full lacks the output written since. Let it
	// finish, and then start another upload for that output.
	if u.active && u.closed {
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

// drainUpload waits until a closed upload has stopped. For complete output it waits as long as the
// handler's context lasts, and in any case for uploadGracePeriod. If the time runs out, it stops
// the upload and returns false.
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

// resultHasAllOutput reports whether the command result in r contains the command's entire output.
func resultHasAllOutput(r report) bool {
	result := r.complete.GetResult()
	if r.fail != nil {
		result = r.fail.GetResult()
	}
	_, _, whole := commandresult.CompleteOutput(result)
	return whole
}
