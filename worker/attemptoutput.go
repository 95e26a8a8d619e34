package worker

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// attemptOutput is the latest progress of one attempt and the end of its output.
// It is made when the handler first reports either.
type attemptOutput struct {
	buffer  *outputBuffer
	task    uint64
	fence   uint64
	attempt uint32

	// The rest is guarded by outputBuffer.mu.
	progress     *taskraftv1.Progress // the latest; never changed
	progressSent bool                 // on this stream

	chunks        []*taskraftv1.OutputChunk // oldest first; not changed once sent
	bufferedBytes int                       // in chunks, with their cost
	nextOffset    uint64                    // offset of the next byte
	sentOffset    uint64                    // offset behind what was sent on this stream
	ended         bool                      // the attempt writes no more
	endSent       bool                      // on this stream
	creditCharged bool                      // credit was taken for the output that goes with the report

	upload outputUpload
	ctx    context.Context // the handler's; nil once the attempt has finished

	pending bool      // in outputBuffer.pending
	expires time.Time // when to drop it, once its outcome was seen
}

// output returns the attempt's output, and creates it at the first call.
func (a *attempt) output() *attemptOutput {
	if o := a.out.Load(); o != nil {
		return o
	}
	b := a.buffer
	b.mu.Lock()
	defer b.mu.Unlock()
	o := a.out.Load()
	if o == nil {
		o = &attemptOutput{buffer: b, task: a.task.ID, fence: a.task.Fence, attempt: uint32(a.task.Attempt)}
		o.ctx, o.upload.complete = &a.ctx, a.completeOutput
		b.attempts[o.fence] = o
		a.out.Store(o)
		if a.outputEnded.Load() { // a goroutine that the handler has left behind
			o.ended = true
			delete(b.attempts, o.fence)
		}
	}
	return o
}

func (o *attemptOutput) setProgress(p *taskraftv1.Progress) {
	p.Task, p.Fence = o.task, o.fence
	o.buffer.mu.Lock()
	defer o.buffer.mu.Unlock()
	if !o.ended {
		o.progress, o.progressSent = p, false
		o.buffer.enqueue(o)
	}
}

// write takes output. It waits only if the output must be complete.
func (o *attemptOutput) write(s taskraftv1.OutputStream, p []byte) {
	o.buffer.mu.Lock()
	defer o.buffer.mu.Unlock()
	for piece := range slices.Chunk(p, maxUploadChunkBytes) {
		if !o.ended && o.buffer.uploads != nil {
			o.offerToUpload(s, piece)
		}
		if !o.ended { // it may have ended during the offer
			o.appendToTail(s, piece)
		}
	}
}

// appendToTail keeps the end of what is written. Called with mu held.
func (o *attemptOutput) appendToTail(s taskraftv1.OutputStream, p []byte) {
	if n := len(p) - o.buffer.tailBytes; n > 0 {
		clear(o.chunks)
		o.chunks, o.bufferedBytes = o.chunks[:0], 0
		o.nextOffset += uint64(n)
		p = p[n:]
	}
	for len(p) > 0 {
		c := o.writableChunk(s)
		n := min(len(p), o.buffer.chunkBytes-len(c.GetData()))
		c.Data = append(c.Data, p[:n]...)
		p, o.nextOffset, o.bufferedBytes = p[n:], o.nextOffset+uint64(n), o.bufferedBytes+n
	}
	n := 0
	for ; o.bufferedBytes > o.buffer.tailBytes && n < len(o.chunks)-1; n++ {
		o.bufferedBytes -= len(o.chunks[n].GetData()) + chunkOverheadBytes
	}
	o.chunks = slices.Delete(o.chunks, 0, n)
	o.buffer.enqueue(o)
}

// writableChunk returns a chunk that can be appended to.
func (o *attemptOutput) writableChunk(s taskraftv1.OutputStream) *taskraftv1.OutputChunk {
	if n := len(o.chunks); n > 0 {
		c := o.chunks[n-1]
		if c.GetStream() == s && c.GetOffset() >= o.sentOffset && len(c.GetData()) < o.buffer.chunkBytes {
			return c
		}
	}
	c := &taskraftv1.OutputChunk{Task: o.task, Fence: o.fence, Attempt: o.attempt, Offset: o.nextOffset, Stream: s}
	o.chunks = append(o.chunks, c)
	o.bufferedBytes += chunkOverheadBytes
	return c
}

// hasUnsent reports whether there is something to send.
func (o *attemptOutput) hasUnsent() bool {
	return o.progress != nil && !o.progressSent || !o.upload.active && (o.sentOffset < o.nextOffset || o.ended && !o.endSent)
}

// appendUnsent appends the output that was not sent, up to a number of bytes, and
// returns how many there were. The end of the output is sent with the last of it.
func (o *attemptOutput) appendUnsent(out []*taskraftv1.OutputChunk, maxBytes int) ([]*taskraftv1.OutputChunk, int) {
	if o.upload.active {
		return out, 0
	}
	n := 0
	for _, c := range o.chunks {
		if c.GetOffset() < o.sentOffset {
			continue
		}
		if n+len(c.GetData()) > maxBytes {
			return out, n
		}
		n += len(c.GetData())
		o.sentOffset = c.GetOffset() + uint64(len(c.GetData()))
		out = append(out, c)
	}
	o.sentOffset = o.nextOffset
	if o.ended && !o.endSent {
		o.endSent = true
		out = append(out, &taskraftv1.OutputChunk{Task: o.task, Fence: o.fence, Attempt: o.attempt, Offset: o.nextOffset, End: true})
	}
	return out, n
}
