package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// openBlob reserves room for a blob, and begins its upload.
func (m *Machine) openBlob(c *fsmpb.OpenBlob) Result {
	limit, fence := m.BlobUsage().Limit, uint64(0)
	if c.GetTask() != 0 { // accepted work must be able to finish when producers have filled the cluster
		limit, fence = limit+limit/4, c.GetFence()
	}
	switch q := m.queueStates[queueName(c.GetQueue())]; {
	case c.GetSize() == 0 || c.GetSize() > MaxBlob:
		return Result{Outcome: Conflict}
	case c.Task != 0 && !m.callerRuns(c.Task, fence):
		return Result{Outcome: StaleTimedOut}
	case c.Task == 0 && q != nil && !q.allows(queueLength{bytes: int64(c.Size)}):
		return Result{Outcome: QueueFull}
	case m.callerHasBlob(c.Blob):
		m.noteUpload(c.Blob, fence)
		return Result{Outcome: Existing}
	case chargedBlobBytes(c.Size) > limit || !m.trimBlobsTo(limit-chargedBlobBytes(c.Size)):
		m.blobs.rejected++
		return Result{Outcome: BlobsFull}
	case c.Prepare:
		return Result{Outcome: Accepted}
	}
	m.blobs.lastUpload++
	b := &fsmpb.BlobRecord{
		Upload: m.blobs.lastUpload, Size: c.Size, Tokens: []uint64{m.maker()}, Task: c.Task, Fence: fence, Deadline: base.AddTime(m.now, KeepUpload),
	}
	m.blobs.put(nil, b)
	r := Result{Outcome: Accepted, IDs: []uint64{b.Upload}}
	if c.First != nil {
		r.Outcome = m.writeBlob(b.Upload, c.First)
	}
	return r
}

// writeBlob adds a chunk to an upload. The last one makes it a blob.
func (m *Machine) writeBlob(upload uint64, c *fsmpb.WriteBlob) Outcome {
	old, _ := m.blobs.records.Get(upload)
	if old == nil || old.Blob != "" || old.Tokens[0] != m.maker() {
		return NoBlob
	}
	n := min(old.Size-old.Written, BlobChunk)
	last := old.Written+n == old.Size
	switch {
	case c.Offset != old.Written || len(c.Data) != int(n) || last && record.BlobSize(c.Blob) != int64(old.Size):
		m.blobs.drop(old)
		return Conflict
	case last && old.Task != 0 && !m.callerRuns(old.Task, old.Fence):
		m.blobs.drop(old)
		return StaleTimedOut
	case last && m.blobs.byRef[c.Blob] != nil:
		m.blobs.drop(old)
	default:
		id, b := chunkID(upload, c.Offset), proto.CloneOf(old)
		m.blobs.chunks.Set(id, &blobChunk{id, c.Data})
		if b.Written, b.Deadline = b.Written+n, base.AddTime(m.now, KeepUpload); last {
			b.Blob, b.Deadline, b.Task, b.Fence = c.Blob, 0, 0, 0
		}
		m.blobs.put(old, b)
	}
	if last {
		m.noteUpload(c.Blob, old.Fence)
	}
	return Accepted
}

// noteUpload lets the caller name a blob, and keeps it for the attempt with this fence or, without one, for a producer.
func (m *Machine) noteUpload(ref string, fence uint64) {
	m.blobs.edit(ref, func(b *fsmpb.BlobRecord) {
		if i, known := slices.BinarySearch(b.Tokens, m.maker()); !known {
			b.Tokens = slices.Insert(b.Tokens, i, m.maker())
		}
		if i, known := slices.BinarySearch(b.Fences, fence); fence == 0 {
			b.Deadline = base.AddTime(m.now, KeepBlob)
		} else if !known {
			b.Fences = slices.Insert(b.Fences, i, fence)
			m.blobs.attempts[fence] = append(m.blobs.attempts[fence], ref)
		}
	})
}

// callerRuns reports whether an attempt is its task's present one, and on a worker of the caller.
func (m *Machine) callerRuns(task, fence uint64) bool {
	t := m.tasks.Head(task)
	return t != nil && fence != 0 && t.Fence == fence && !m.isForeign(t.Worker)
}

// callerHasBlob reports whether the caller has shown the bytes of a blob. Knowing its digest grants nothing.
func (m *Machine) callerHasBlob(ref string) bool {
	b := m.blobs.byRef[ref]
	return b != nil && (m.caller == nil || slices.Contains(b.Tokens, m.caller.Number))
}

// trimBlobsTo trims spare records, within the entry's budget, and reports whether blobs then take at most so much room.
func (m *Machine) trimBlobsTo(most int64) bool {
	for m.blobs.used > most {
		t := m.nextSpare()
		if t == nil || m.retention.relistings.Len() > 0 { // see retain
			return false
		}
		q := m.queueStates[t.Queue]
		m.discard(q, t, TrimBytes)
		m.retention.indexQueue(q)
		m.blobs.dropUnowned(m.now)
	}
	return true
}

// nextSpare returns the record to trim next, or nil.
func (m *Machine) nextSpare() *Task {
	for _, class := range []recordClass{ordinaryRecord, retryInput} {
		spare := &m.blobs.spare[class]
		for it, ok := spare.First(); ok && it.At <= m.now && m.budget > 0; it, ok = spare.Next(index.Key{At: it.At, ID: it.ID + 1}) {
			m.budget--
			if t := m.keeperOf(it.ID); t != nil && m.classOf(t) == ordinaryRecord && trimmable(t) {
				if q := m.queueStates[t.Queue].rec; !q.retentionPaused && !q.deleting {
					return t
				}
			}
		}
	}
	return nil
}

// keeperOf returns a task itself, or the outermost cancelled workflow that keeps it for a retry; nil if something else does.
func (m *Machine) keeperOf(id uint64) *Task {
	t, _ := m.tasks.Get(id)
	for m.classOf(t) == retryInput && !t.Extras.Plain() && t.Extras.Called {
		if t, _ = m.tasks.Get(t.Extras.Follows); t == nil || t.State != Cancelled {
			return nil
		}
	}
	return t
}
