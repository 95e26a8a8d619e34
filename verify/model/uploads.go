package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	maxBlobBytes       = 16<<20 + 1<<10
	blobChunkBytes     = 128 << 10
	minBlobChargeBytes = 16 << 10
)

// BlobSpace returns the number of bytes that the blobs and uploads count towards their limit.
func (m *Machine) BlobSpace() (n int64) {
	for _, b := range m.blobs {
		n += int64(max(b.Size, minBlobChargeBytes))
	}
	return n
}

func (m *Machine) openBlob(c *fsmpb.OpenBlob) Result {
	size := int(c.GetSize())
	attempt := Grant{c.GetTask(), c.GetFence()}
	q := m.queues[c.GetQueue()]
	queue := cmp.Or(c.GetQueue(), "default")
	if t := m.tasks[attempt.Task]; t != nil {
		queue = t.Queue
	}
	switch {
	case size == 0 || size > maxBlobBytes:
		return Result{Outcome: "CONFLICT"}
	case attempt.Task != 0 && (!m.isCurrentAttempt(attempt) || m.isOtherTokensWorker(m.tasks[attempt.Task].Worker)):
		return Result{Outcome: "STALE_TIMED_OUT"}
	case attempt.Task == 0 && q != nil && q.settings.MaxBytes != nil && uint64(size) > q.settings.GetMaxBytes():
		return Result{Outcome: "QUEUE_FULL"}
	case m.producerUploaded(c.GetBlob()):
		m.recordUpload(m.blob(c.GetBlob()), attempt)
		return Result{Outcome: "EXISTING"}
	case c.GetNoDisk():
		m.restartTimeout(m.tasks[attempt.Task])
		return Result{Outcome: "BLOBS_FULL"}
	case !m.evictForUpload(queue, size, attempt):
		return Result{Outcome: "BLOBS_FULL"}
	case c.GetPrepare():
		return Result{Outcome: "ACCEPTED"}
	}
	m.lastUpload++
	m.blobs = append(m.blobs, &Blob{Upload: m.lastUpload, Size: size, Deadline: m.now + minute, tokens: []uint64{m.caller.number()}, attempts: []Grant{attempt}})
	if m.level >= 6 {
		m.blobs[len(m.blobs)-1].queue = queue
	}
	r := Result{Outcome: "ACCEPTED", IDs: []uint64{m.lastUpload}}
	if c.GetFirst() != nil {
		r.Outcome = m.writeBlob(m.lastUpload, c.GetFirst())
	}
	return r
}

// restartTimeout restarts the timeout of a task's running attempt, with at least 30 s. t may be
// nil.
func (m *Machine) restartTimeout(t *Task) {
	if t == nil || t.State != Running {
		return
	}
	m.touch(t)
	deadline := earliest(m.now+max(t.Timeout, 30*second), t.deadline())
	if t.Of != 0 {
		deadline = min(deadline, t.Until)
	}
	t.Deadline = max(t.Deadline, deadline)
}

// evictForUpload removes records until an upload fits, and reports whether the upload may proceed.
func (m *Machine) evictForUpload(queue string, size int, attempt Grant) bool {
	limit, space := m.blobCapacity(), int64(max(size, minBlobChargeBytes))
	switch {
	case m.level >= 6 && attempt.Task != 0:
		m.evictForShare(queue, space, limit/4)
		return true
	case m.level >= 6:
		return space <= limit && m.evictForShare(queue, space, 0)
	}
	if attempt.Task != 0 {
		limit += limit / 4
	}
	for m.BlobSpace()+int64(max(size, minBlobChargeBytes)) > limit {
		t := m.nextBlobEviction(func(*Task) bool { return true })
		if t == nil || int64(max(size, minBlobChargeBytes)) > limit {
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
	b, attempt := m.blobs[i], m.blobs[i].attempts[0]
	b.Deadline = 0 // the upload is over, unless more chunks are expected
	if int(c.GetOffset()) != len(b.Data) || len(c.GetData()) != min(blobChunkBytes, b.Size-len(b.Data)) {
		return "CONFLICT"
	}
	b.Data = append(b.Data, c.GetData()...)
	switch {
	case len(b.Data) < b.Size:
		b.Deadline = m.now + minute
	case attempt.Task != 0 && !m.isCurrentAttempt(attempt):
		return "STALE_TIMED_OUT"
	default:
		b = cmp.Or(m.blob(c.GetBlob()), b)
		b.Ref = c.GetBlob()
		m.recordUpload(b, attempt)
	}
	return "ACCEPTED"
}

// recordUpload records that the caller has uploaded a blob, either for an attempt or as a producer.
func (m *Machine) recordUpload(b *Blob, attempt Grant) {
	b.tokens = append(b.tokens, m.caller.number())
	b.attempts = append(b.attempts, attempt)
	if attempt.Task == 0 {
		b.Deadline = m.now + 10*minute
	}
}
