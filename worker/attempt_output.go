package worker

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// attemptOutput holds the latest progress of one attempt and the tail of its output. It is created
// when the handler first reports either.
type attemptOutput struct {
	buffer  *outputBuffer
	task    uint64
	fence   uint64
	attempt uint32

	// The remaining fields are guarded by outputBuffer.mu.
	progress     *taskraftv1.Progress // the latest progress; replaced, never modified
	progressSent bool                 // progress was sent on the current stream

	chunks        []*taskraftv1.OutputChunk // oldest first; immutable once sent
	bufferedBytes int                       // size of chunks, including chunkOverheadBytes for each
	nextOffset    uint64                    // offset of the next byte to be written
	sentOffset    uint64                    // offset after the last byte sent on the current stream
	ended         bool                      // further writes are discarded
	endSent       bool                      // the end marker was sent on the current stream
	creditCharged bool                      // the output to be sent with the report has already been counted against the rate limit

	upload outputUpload
	ctx    context.Context // the handler's context; nil once the attempt has finished

	pending bool      // listed in outputBuffer.pending
	expires time.Time // when to discard the output; set once the outcome has arrived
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
		if a.outputEnded.Load() { // the caller is a goroutine that outlived the handler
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

// write appends p to the attempt's output. It blocks only if the attempt requires complete output
// and its upload queue is full.
func (o *attemptOutput) write(s taskraftv1.OutputStream, p []byte) {
	o.buffer.mu.Lock()
	defer o.buffer.mu.Unlock()
	for piece := range slices.Chunk(p, maxUploadChunkBytes) {
		if !o.ended && o.buffer.uploads != nil {
			o.offerToUpload(s, piece)
		}
		if !o.ended { // offerToUpload can release the lock, so check again
			o.appendToTail(s, piece)
		}
	}
}

// appendToTail appends p to the buffered output, and discards the oldest chunks that exceed the
// buffer's limit for one attempt. The caller must hold outputBuffer.mu.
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
		p = p[n:]
		o.nextOffset += uint64(n)
		o.bufferedBytes += n
	}
	n := 0
	for ; o.bufferedBytes > o.buffer.tailBytes && n < len(o.chunks)-1; n++ {
		o.bufferedBytes -= len(o.chunks[n].GetData()) + chunkOverheadBytes
	}
	o.chunks = slices.Delete(o.chunks, 0, n)
	o.buffer.enqueue(o)
}

// writableChunk returns the last chunk if it is unsent, has free space and belongs to stream s.
// Otherwise it appends a new chunk and returns that.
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

// hasUnsent reports whether the attempt has progress, output or an end marker to send on the
// stream.
func (o *attemptOutput) hasUnsent() bool {
	return (o.progress != nil && !o.progressSent) || (!o.upload.active && (o.sentOffset < o.nextOffset || (o.ended && !o.endSent)))
}

// appendUnsent appends up to maxBytes of unsent output to out, marks it as sent, and also returns
// the number of bytes appended. If the output has ended, an end marker follows the last chunk.
// Nothing is appended while an upload carries the output.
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
