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

// remember keeps the newest acknowledged chunks. Called with mu held.
func (o *attemptOutput) remember(chunks []*taskraftv1.OutputChunk) {
	recent, room := append(o.up.recent, chunks...), o.buffer.keep
	first := len(recent)
	for ; first > 0 && room > 0; first-- {
		c := recent[first-1]
		if over := len(c.GetData()) - room; over > 0 {
			recent[first-1] = &taskraftv1.OutputChunk{
				Task: c.Task, Fence: c.Fence, Attempt: c.Attempt, Stream: c.Stream, End: c.End,
				Offset: c.Offset + uint64(over), Data: bytes.Clone(c.Data[over:]),
			}
		}
		room -= len(c.GetData()) + chunkCost
	}
	o.up.recent = slices.Clone(recent[first:])
}

// uploadAgain has the remembered chunks of all attempts sent again. Called with mu held.
func (b *outputBuffer) uploadAgain() {
	u := b.uploads
	for fence, o := range b.attempts {
		for _, c := range o.up.recent {
			if listed := u.again[fence]; len(listed) == 0 || endOf(c) > endOf(listed[len(listed)-1]) {
				u.again[fence] = append(listed, c)
				putToken(u.ready)
			}
		}
	}
}

// answeredIn notes the term of the leader that has answered a call. The answer can come before the stream
// is replaced, and a push worker has no stream.
func (b *outputBuffer) answeredIn(cluster string, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u := b.uploads; term > u.term || cluster != "" && cluster != u.cluster { // terms start over after a restore
		u.cluster, u.term = cluster, term
		b.uploadAgain()
	}
}

// takeAgain returns the chunks of the next call that repeats output.
func (u *uploader) takeAgain() (chunks []*taskraftv1.OutputChunk) {
	u.mu.Lock()
	defer u.mu.Unlock()
	room := uploadBytes
	for _, fence := range slices.Sorted(maps.Keys(u.again)) {
		if room <= 0 {
			break
		}
		for _, c := range u.again[fence] {
			chunks, room = append(chunks, c), room-len(c.GetData())-chunkCost
		}
		delete(u.again, fence)
	}
	return chunks
}
