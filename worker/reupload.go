package worker

import (
	"bytes"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A leader acknowledges ordinary output before it has stored it, and loses the newest if it crashes. The
// attempt's kept output cannot replace that: the stream is silent during an upload, and what is written
// during the election pushes it out. So an upload keeps what was acknowledged last, for the next leader.

// retainAcked keeps the newest acknowledged chunks. Called with mu held.
func (o *attemptOutput) retainAcked(chunks []*taskraftv1.OutputChunk) {
	recent, remaining := append(o.upload.recent, chunks...), o.buffer.tailBytes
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
	o.upload.recent = slices.Clone(recent[first:])
}

// queueReuploads has the remembered chunks of all attempts sent again. Called with mu held.
func (b *outputBuffer) queueReuploads() {
	u := b.uploads
	for fence, o := range b.attempts {
		for _, c := range o.upload.recent {
			if listed := u.reuploads[fence]; len(listed) == 0 || chunkEnd(c) > chunkEnd(listed[len(listed)-1]) {
				u.reuploads[fence] = append(listed, c)
				trySignal(u.ready)
			}
		}
	}
}

// observeLeaderTerm notes the term of the leader that has answered a call. The answer can come before the stream
// is replaced, and a push worker has no stream.
func (b *outputBuffer) observeLeaderTerm(cluster string, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u := b.uploads; term > u.term || cluster != "" && cluster != u.cluster { // terms start over after a restore
		u.cluster, u.term = cluster, term
		b.queueReuploads()
	}
}

// takeReuploads returns the chunks of the next call that repeats output.
func (u *outputUploader) takeReuploads() (chunks []*taskraftv1.OutputChunk) {
	u.mu.Lock()
	defer u.mu.Unlock()
	remaining := maxUploadRequestBytes
	for _, fence := range slices.Sorted(maps.Keys(u.reuploads)) {
		if remaining <= 0 {
			break
		}
		for _, c := range u.reuploads[fence] {
			chunks, remaining = append(chunks, c), remaining-len(c.GetData())-chunkOverheadBytes
		}
		delete(u.reuploads, fence)
	}
	return chunks
}
