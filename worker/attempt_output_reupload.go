package worker

import (
	"bytes"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// This file uploads output again after a change of leader. Unless a task requires complete output,
// the leader acknowledges an upload before it has stored it, so a crash of the leader loses the
// newest output.
//
// Each attempt also buffers its last output for the stream, but that buffer cannot replace what was
// lost. The stream carries no output during an upload, and output that is written during the
// election pushes older output out of the buffer. An upload therefore retains the most recently
// acknowledged chunks, and sends them again to the next leader.

// retainAcked adds acknowledged chunks to outputUpload.recentlyAcked, and trims that to the newest
// tailBytes. The caller must hold outputBuffer.mu.
func (o *attemptOutput) retainAcked(chunks []*taskraftv1.OutputChunk) {
	recent := append(o.upload.recentlyAcked, chunks...)
	remaining := o.buffer.tailBytes
	first := len(recent)
	for ; first > 0 && remaining > 0; first-- {
		c := recent[first-1]
		if over := len(c.GetData()) - remaining; over > 0 {
			recent[first-1] = &taskraftv1.OutputChunk{
				Task: c.Task, Fence: c.Fence, Attempt: c.Attempt, Stream: c.Stream, End: c.End,
				Offset: c.Offset + uint64(over), Data: bytes.Clone(c.Data[over:]),
			}
		}
		remaining -= len(c.GetData()) + chunkOverheadBytes
	}
	o.upload.recentlyAcked = slices.Clone(recent[first:])
}

// queueReuploads queues the retained chunks of all attempts to be uploaded again. The caller must
// hold b.mu.
func (b *outputBuffer) queueReuploads() {
	u := b.uploads
	for fence, o := range b.attempts {
		for _, c := range o.upload.recentlyAcked {
			if listed := u.reuploads[fence]; len(listed) == 0 || chunkEnd(c) > chunkEnd(listed[len(listed)-1]) {
				u.reuploads[fence] = append(listed, c)
				trySignal(u.ready)
			}
		}
	}
}

// observeLeaderTerm records the term of the leader that has responded to an upload, and queues
// reuploads if the leader has changed. A new stream is not enough to detect that: the response can
// arrive before the stream is replaced, and a push worker has no stream.
func (b *outputBuffer) observeLeaderTerm(cluster string, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u := b.uploads; term > u.term || (cluster != "" && cluster != u.cluster) { // terms start over after a restore
		u.cluster, u.term = cluster, term
		b.queueReuploads()
	}
}

// takeReuploads removes and returns about one request's worth of the acknowledged chunks that have
// to be uploaded again because the leader has changed.
func (u *outputUploader) takeReuploads() (chunks []*taskraftv1.OutputChunk) {
	u.mu.Lock()
	defer u.mu.Unlock()
	remaining := maxUploadRequestBytes
	for _, fence := range slices.Sorted(maps.Keys(u.reuploads)) {
		if remaining <= 0 {
			break
		}
		for _, c := range u.reuploads[fence] {
			chunks = append(chunks, c)
			remaining = remaining - len(c.GetData()) - chunkOverheadBytes
		}
		delete(u.reuploads, fence)
	}
	return chunks
}
