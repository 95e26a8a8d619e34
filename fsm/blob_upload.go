package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// openBlob reserves space for a blob, and starts its upload.
func (m *Machine) openBlob(c *fsmpb.OpenBlob) Result {
	queue, fence := queueName(c.GetQueue()), uint64(0)
	if c.GetTask() != 0 {
		fence = c.GetFence()
	}
	if t := m.tasks.Head(c.GetTask()); t != nil {
		queue = t.Queue
	}
	switch q := m.queueStates[queue]; {
	case c.GetSize() == 0 || c.GetSize() > MaxBlob:
		return Result{Outcome: Conflict}
	case c.Task != 0 && !m.callerRunsAttempt(c.Task, fence):
		return Result{Outcome: StaleTimedOut}
	case c.Task == 0 && q != nil && !q.allowsLength(queueLength{bytes: int64(c.Size)}):
		return Result{Outcome: QueueFull}
	case m.callerHasBlob(c.Blob):
		m.registerUploader(c.Blob, fence)
		return Result{Outcome: Existing}
	case c.NoDisk:
		m.restartTimeoutForUploadRetry(c.Task)
		return Result{Outcome: BlobsFull}
	case !m.admitBlob(queue, chargedBlobBytes(c.Size), c.Task != 0):
		m.blobs.rejectedUploads++
		return Result{Outcome: BlobsFull}
	case c.Prepare:
		return Result{Outcome: Accepted}
	}
	m.blobs.lastUpload++
	b := &fsmpb.BlobRecord{
		Upload: m.blobs.lastUpload, Size: c.Size, Tokens: []uint64{m.callerToken()}, Task: c.Task, Fence: fence, Deadline: base.AddTime(m.now, KeepUpload),
	}
	if m.atLevel(feature.Shares) {
		b.Queue = queue
	}
	m.blobs.put(nil, b)
	r := Result{Outcome: Accepted, IDs: []uint64{b.Upload}}
	if c.First != nil {
		r.Outcome = m.writeBlob(b.Upload, c.First)
	}
	return r
}

// admitBlob evicts finished tasks to free space for an upload, and reports whether the upload may
// start. From feature level 6 on, it never rejects an upload by a running attempt, because a lack
// of space must not fail an attempt (S51). The attempt's queue starts fewer tasks instead.
func (m *Machine) admitBlob(queue string, bytes int64, fromAttempt bool) bool {
	switch {
	case !m.atLevel(feature.Shares):
		return m.admitBlobWithoutShares(bytes, fromAttempt)
	case fromAttempt:
		return m.evictUntilFits(queue, bytes, m.blobs.fitsLimitForRunningTasks) || !base.Mutated("S51")
	}
	return bytes <= m.blobs.limitBytes() && m.evictUntilFits(queue, bytes, m.blobs.fitsShare)
}

// restartTimeoutForUploadRetry restarts the timeout of a running task whose attempt must repeat its upload
// because the leader is short of disk space. It does nothing if no such task is running.
func (m *Machine) restartTimeoutForUploadRetry(id uint64) {
	if t, ok := m.tasks.Get(id); ok && t.State == Running && !base.Mutated("S51c") {
		m.extendAttempt(m.queueStates[t.Queue], t, base.AddTime(m.now, max(t.Timeout, minUploadRetryTimeout)))
	}
}

// writeBlob adds a chunk to an upload. The last chunk turns the upload into a blob.
func (m *Machine) writeBlob(upload uint64, c *fsmpb.WriteBlob) Outcome {
	old, _ := m.blobs.records.Get(upload)
	if old == nil || old.Blob != "" || old.Tokens[0] != m.callerToken() {
		return NoBlob
	}
	n := min(old.Size-old.Written, BlobChunk)
	last := old.Written+n == old.Size
	switch {
	case c.Offset != old.Written || len(c.Data) != int(n) || (last && record.BlobSize(c.Blob) != int64(old.Size)):
		m.blobs.drop(old)
		return Conflict
	case last && old.Task != 0 && !m.callerRunsAttempt(old.Task, old.Fence):
		m.blobs.drop(old)
		return StaleTimedOut
	case last && m.blobs.byRef[c.Blob] != nil:
		m.blobs.drop(old)
	default:
		id, b := chunkID(upload, c.Offset), proto.CloneOf(old)
		m.blobs.chunks.Set(id, &blobChunk{id, c.Data})
		b.Written, b.Deadline = b.Written+n, base.AddTime(m.now, KeepUpload)
		if last {
			b.Blob = c.Blob
			b.Deadline = 0
			b.Task = 0
			b.Fence = 0
		}
		m.blobs.put(old, b)
	}
	if last {
		m.registerUploader(c.Blob, old.Fence)
	}
	return Accepted
}

// UploadProgress returns how many bytes an unfinished upload has received. ok is false unless the
// upload exists with the given token and size.
func (m *Machine) UploadProgress(upload, token uint64, size uint32) (written int, ok bool) {
	b, _ := m.blobs.records.Get(upload)
	if b == nil || b.Blob != "" || b.Tokens[0] != token || b.Size != size {
		return 0, false
	}
	return int(b.Written), true
}

// ReadUpload returns the chunk of an upload at offset, which is a multiple of BlobChunk, or nil.
// The caller must not modify the chunk.
func (m *Machine) ReadUpload(upload uint64, offset int) []byte {
	if c, ok := m.blobs.chunks.Get(chunkID(upload, uint32(offset))); ok {
		return c.data
	}
	return nil
}

// registerUploader permits the caller's token to refer to a blob. It also makes the attempt with
// the given fence an owner of the blob. If fence is 0, the caller is a producer, and the blob is
// retained for KeepBlob instead.
func (m *Machine) registerUploader(ref string, fence uint64) {
	m.blobs.edit(ref, func(b *fsmpb.BlobRecord) {
		if i, known := slices.BinarySearch(b.Tokens, m.callerToken()); !known {
			b.Tokens = slices.Insert(b.Tokens, i, m.callerToken())
		}
		if i, known := slices.BinarySearch(b.Fences, fence); fence == 0 {
			b.Deadline = base.AddTime(m.now, KeepBlob)
		} else if !known {
			b.Fences = slices.Insert(b.Fences, i, fence)
			m.blobs.byAttempt[fence] = append(m.blobs.byAttempt[fence], ref)
		}
	})
}

// callerRunsAttempt reports whether fence identifies the task's current attempt, and that attempt
// runs on a worker of the caller.
func (m *Machine) callerRunsAttempt(task, fence uint64) bool {
	t := m.tasks.Head(task)
	return t != nil && fence != 0 && t.Fence == fence && !m.isForeignWorker(t.Worker)
}

// callerHasBlob reports whether the blob exists and the caller may refer to it. A caller with a
// token must have uploaded the blob's bytes, because knowing its digest grants nothing.
func (m *Machine) callerHasBlob(ref string) bool {
	b := m.blobs.byRef[ref]
	return b != nil && (m.caller == nil || slices.Contains(b.Tokens, m.caller.Number))
}
