package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	maxBlob      = 16<<20 + 1<<10
	blobChunk    = 128 << 10
	minBlobSpace = 16 << 10
)

// BlobSpace returns how much of their limit the blobs and uploads take.
func (m *Machine) BlobSpace() (n int64) {
	for _, b := range m.blobs {
		n += int64(max(b.Size, minBlobSpace))
	}
	return n
}

func (m *Machine) openBlob(c *fsmpb.OpenBlob) Result {
	size, by, q := int(c.GetSize()), Grant{c.GetTask(), c.GetFence()}, m.queues[c.GetQueue()]
	queue := cmp.Or(c.GetQueue(), "default")
	if t := m.tasks[by.Task]; t != nil {
		queue = t.Queue
	}
	switch {
	case size == 0 || size > maxBlob:
		return Result{Outcome: "CONFLICT"}
	case by.Task != 0 && (!m.lasts(by) || m.foreign(m.tasks[by.Task].Worker)):
		return Result{Outcome: "STALE_TIMED_OUT"}
	case by.Task == 0 && q != nil && q.set.MaxBytes != nil && uint64(size) > q.set.GetMaxBytes():
		return Result{Outcome: "QUEUE_FULL"}
	case m.producerHas(c.GetBlob()):
		m.uploaded(m.blob(c.GetBlob()), by)
		return Result{Outcome: "EXISTING"}
	case c.GetNoDisk():
		m.restartTimeout(m.tasks[by.Task])
		return Result{Outcome: "BLOBS_FULL"}
	case !m.makeBlobRoom(queue, size, by):
		return Result{Outcome: "BLOBS_FULL"}
	case c.GetPrepare():
		return Result{Outcome: "ACCEPTED"}
	}
	m.lastUpload++
	m.blobs = append(m.blobs, &Blob{Upload: m.lastUpload, Size: size, Deadline: m.now + minute, tokens: []uint64{m.caller.number()}, attempts: []Grant{by}})
	if m.level >= 6 {
		m.blobs[len(m.blobs)-1].queue = queue
	}
	r := Result{Outcome: "ACCEPTED", IDs: []uint64{m.lastUpload}}
	if c.GetFirst() != nil {
		r.Outcome = m.writeBlob(m.lastUpload, c.GetFirst())
	}
	return r
}

// restartTimeout gives the running attempt of a task, which may be nil, its time again, and at least 30 s.
func (m *Machine) restartTimeout(t *Task) {
	if t == nil || t.State != Running {
		return
	}
	m.touch(t)
	deadline := sooner(m.now+max(t.Timeout, 30*second), t.LimitAt)
	if t.Of != 0 {
		deadline = min(deadline, t.Until)
	}
	t.Deadline = max(t.Deadline, deadline)
}

// makeBlobRoom removes records until an upload fits, and reports whether it does.
func (m *Machine) makeBlobRoom(queue string, size int, by Grant) bool {
	limit, space := m.blobBytes(), int64(max(size, minBlobSpace))
	switch {
	case m.level >= 6 && by.Task != 0:
		m.freeShare(queue, space, limit/4)
		return true
	case m.level >= 6:
		return space <= limit && m.freeShare(queue, space, 0)
	}
	if by.Task != 0 {
		limit += limit / 4
	}
	for m.BlobSpace()+int64(max(size, minBlobSpace)) > limit {
		t := m.nextForRoom(func(*Task) bool { return true })
		if t == nil || int64(max(size, minBlobSpace)) > limit {
			return false
		}
		m.trimRecord(t)
		m.collectBlobs()
	}
	return true
}

func (m *Machine) writeBlob(upload uint64, c *fsmpb.WriteBlob) (outcome string) {
	i := slices.IndexFunc(m.blobs, func(b *Blob) bool { return b.Upload == upload && b.Ref == "" && b.tokens[0] == m.caller.number() })
	if i < 0 {
		return "NO_BLOB"
	}
	b, by := m.blobs[i], m.blobs[i].attempts[0]
	b.Deadline = 0 // the upload ends, unless more chunks are due
	if int(c.GetOffset()) != len(b.Data) || len(c.GetData()) != min(blobChunk, b.Size-len(b.Data)) {
		return "CONFLICT"
	}
	switch b.Data = append(b.Data, c.GetData()...); {
	case len(b.Data) < b.Size:
		b.Deadline = m.now + minute
	case by.Task != 0 && !m.lasts(by):
		return "STALE_TIMED_OUT"
	default:
		b = cmp.Or(m.blob(c.GetBlob()), b)
		b.Ref = c.GetBlob()
		m.uploaded(b, by)
	}
	return "ACCEPTED"
}

// uploaded notes that the caller has uploaded a blob, for an attempt or as a producer.
func (m *Machine) uploaded(b *Blob, by Grant) {
	b.tokens, b.attempts = append(b.tokens, m.caller.number()), append(b.attempts, by)
	if by.Task == 0 {
		b.Deadline = m.now + 10*minute
	}
}
