package worker

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	uploadChunk = 64 << 10
	// One attempt can have maxUpload bytes waiting. When all together have allUploads, each gets only minKeep.
	maxUpload  = 2 * uploadBytes
	allUploads = 32 << 20
	// uploadGrace is how long a report waits for output that need not be complete, or whose attempt is over.
	uploadGrace = 2 * time.Second
)

// upload is the output of an attempt that goes to the masters by WriteOutput, which acknowledges it. That is
// the way of complete output, of more output than the stream has room for, and of a push worker's. While it
// is active, the stream carries none of the attempt's output. It is guarded by outputBuffer.mu.
type upload struct {
	complete bool // writes wait for room
	active   bool
	closed   bool // it takes no more, and stops when its chunks are stored
	refused  bool // the masters store no more

	chunks []*taskraftv1.OutputChunk
	taken  int    // so many of them are in a call
	bytes  int    // in chunks, with their cost
	stored uint64 // offset behind what was acknowledged
	listed bool   // in uploader.waiting

	recent []*taskraftv1.OutputChunk // see remember

	moved chan struct{} // closed when chunks are removed; nil: nobody waits
}

func endOf(c *taskraftv1.OutputChunk) uint64 { return c.GetOffset() + uint64(len(c.GetData())) }

// offer gives the upload the next piece of output, after waiting for room if the output must be complete. Called
// with mu held, like all that follows but flush.
func (o *attemptOutput) offer(s taskraftv1.OutputStream, p []byte) {
	b, u := o.buffer, &o.up
	if !u.active && !u.refused && !o.full() && (u.complete || b.streamless || o.bytes+len(p) > b.keep/2) {
		o.startUpload()
	}
	for u.active && !u.closed && o.full() {
		if !u.complete || !o.awaitMove(o.ctx.Done()) {
			u.closed = o.full() || u.closed // room may have come at the same time
		}
	}
	if u.active && !u.closed && !o.ended {
		o.queue(s, o.next, p)
	}
}

func (o *attemptOutput) full() bool {
	return o.up.bytes >= maxUpload || o.buffer.uploads.bytes >= allUploads && (o.up.bytes >= minKeep || !o.up.complete && !o.up.active)
}

// startUpload begins with the kept output, also if the stream has sent it: a call can overtake the stream.
func (o *attemptOutput) startUpload() {
	o.up.active, o.up.closed = true, false
	for _, c := range o.chunks {
		if endOf(c) > o.up.stored {
			o.queue(c.GetStream(), c.GetOffset(), c.GetData())
		}
	}
}

// queue copies at most uploadChunk bytes into the upload, and returns their chunk.
func (o *attemptOutput) queue(s taskraftv1.OutputStream, offset uint64, p []byte) *taskraftv1.OutputChunk {
	u, size := &o.up, len(p)
	if n := len(u.chunks); n == u.taken || u.chunks[n-1].GetStream() != s || len(u.chunks[n-1].GetData())+len(p) > uploadChunk {
		u.chunks = append(u.chunks, &taskraftv1.OutputChunk{Task: o.task, Fence: o.fence, Attempt: o.attempt, Offset: offset, Stream: s})
		size += chunkCost
	}
	c := u.chunks[len(u.chunks)-1]
	c.Data, u.bytes = append(c.Data, p...), u.bytes+size
	o.buffer.uploads.add(o, size)
	return c
}

// awaitMove unlocks mu until chunks are removed. It reports false if done is closed first.
func (o *attemptOutput) awaitMove(done <-chan struct{}) bool {
	if o.up.moved == nil {
		o.up.moved = make(chan struct{})
	}
	moved := o.up.moved
	o.buffer.uploads.hurry()
	o.buffer.mu.Unlock()
	defer o.buffer.mu.Lock()
	select {
	case <-moved:
		return true
	case <-done:
		return false
	}
}

// acknowledge takes the answer to a call: the masters store the attempt's output up to a limit.
func (o *attemptOutput) acknowledge(limit uint64) {
	u := &o.up
	if u.taken == 0 { // it was stopped meanwhile
		return
	}
	end := endOf(u.chunks[u.taken-1])
	u.stored, u.refused = min(end, limit), end > limit
	if !u.complete && limit > 0 {
		o.remember(u.chunks[:u.taken])
	}
	o.dequeue(u.taken)
	if u.refused || u.closed && len(u.chunks) == 0 {
		o.stopUpload()
	}
}

func (o *attemptOutput) dequeue(n int) {
	u, size := &o.up, n*chunkCost
	for _, c := range u.chunks[:n] {
		size += len(c.GetData())
	}
	clear(u.chunks[:n])
	u.chunks, u.taken, u.bytes = u.chunks[n:], 0, u.bytes-size
	o.buffer.uploads.bytes -= size
	if u.moved != nil {
		close(u.moved)
		u.moved = nil
	}
}

// stopUpload leaves the output that is not stored to the stream.
func (o *attemptOutput) stopUpload() {
	if !o.up.active {
		return
	}
	o.up.active = false
	o.dequeue(len(o.up.chunks))
	for _, c := range o.chunks {
		if endOf(c) <= o.up.stored {
			o.sent = max(o.sent, endOf(c))
		}
	}
	o.buffer.enqueue(o)
}

// flush ends the output of an attempt whose handler has returned, and waits for its upload. It returns the report
// to send: a task is handed back rather than completed without the output that it asks for.
func (o *attemptOutput) flush(t *Task, r report) report {
	b, u := o.buffer, &o.up
	inResult := u.complete && !b.streamless && t.Kind == commandresult.Kind && holdsOutput(r)
	b.mu.Lock()
	defer b.mu.Unlock()
	if o.ended { // it was handed back already
		return r
	}
	o.ended = true
	byStream := !u.active && !b.streamless && (u.complete || b.uploads == nil || b.pay(o))
	if o.next == 0 || byStream || inResult && len(o.chunks) > 0 && o.chunks[0].GetOffset() <= u.stored {
		return r // the rest goes with the report
	}
	if u.active && u.closed { // it lacks the newest output
		o.drain()
	}
	if o.ctx == nil {
		return r
	}
	if !u.active {
		o.startUpload()
	}
	o.queue(taskraftv1.OutputStream_OUTPUT_STREAM_UNSPECIFIED, o.next, nil).End, u.closed = true, true
	if !o.drain() && u.complete && r.complete != nil {
		return release(t)
	}
	return r
}

// drain waits until a closed upload has stopped. It reports false if it had to stop it.
func (o *attemptOutput) drain() bool {
	for waits := o.up.complete; waits && o.up.active; {
		waits = o.awaitMove(o.ctx.Done())
	}
	grace, cancel := context.WithTimeout(o.buffer.uploads.life, uploadGrace)
	defer cancel()
	for o.up.active {
		if !o.awaitMove(grace.Done()) {
			o.stopUpload()
			return false
		}
	}
	return true
}

// holdsOutput reports whether the result of a command has all of its output.
func holdsOutput(r report) bool {
	result := r.complete.GetResult()
	if r.fail != nil {
		result = r.fail.GetResult()
	}
	_, _, whole := commandresult.CompleteOutput(result)
	return whole
}
