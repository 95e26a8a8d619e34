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
func (m *Table) BlobSpace() (n int64) {
	for _, b := range m.blobs {
		n += int64(max(b.Size, minBlobSpace))
	}
	return n
}

func (m *Table) openBlob(c *fsmpb.OpenBlob) Result {
	size, by, q := int(c.GetSize()), Grant{c.GetTask(), c.GetFence()}, m.queues[c.GetQueue()]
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
	case !m.makeBlobRoom(size, by):
		return Result{Outcome: "BLOBS_FULL"}
	case c.GetPrepare():
		return Result{Outcome: "ACCEPTED"}
	}
	m.lastUpload++
	m.blobs = append(m.blobs, &Blob{Upload: m.lastUpload, Size: size, Deadline: m.now + minute, tokens: []uint64{m.caller.number()}, attempts: []Grant{by}})
	r := Result{Outcome: "ACCEPTED", IDs: []uint64{m.lastUpload}}
	if c.GetFirst() != nil {
		r.Outcome = m.writeBlob(m.lastUpload, c.GetFirst())
	}
	return r
}

// makeBlobRoom removes records until an upload fits, and reports whether it does.
func (m *Table) makeBlobRoom(size int, by Grant) bool {
	limit := cmp.Or(m.blobLimit, 2<<30)
	if by.Task != 0 {
		limit += limit / 4
	}
	for m.BlobSpace()+int64(max(size, minBlobSpace)) > limit {
		t := m.nextForRoom()
		if t == nil || int64(max(size, minBlobSpace)) > limit {
			return false
		}
		m.trimRecord(t)
		m.collectBlobs()
	}
	return true
}

func (m *Table) writeBlob(upload uint64, c *fsmpb.WriteBlob) (outcome string) {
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
func (m *Table) uploaded(b *Blob, by Grant) {
	b.tokens, b.attempts = append(b.tokens, m.caller.number()), append(b.attempts, by)
	if by.Task == 0 {
		b.Deadline = m.now + 10*minute
	}
}
