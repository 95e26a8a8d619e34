package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A blob is a large value that tasks name by a reference. It exists while it has an owner or a deadline (S49).
// fsmpb.OpenBlob states the rules. blob_upload.go creates blobs, and task_blobs.go ties them to tasks.

// blobTable holds the blobs and the uploads in progress.
type blobTable struct {
	records    ordered.Map[uint64, *fsmpb.BlobRecord] // by upload; frozen
	chunks     chunkStore
	lastUpload uint64
	limit      uint64 // 0: DefaultBlobBytes
	rejected   uint64

	// The indexes.
	used     int64
	byRef    map[string]*fsmpb.BlobRecord
	owners   map[string]int              // reference → how often tasks and staged tasks name it
	attempts map[uint64][]string         // fence → what the attempt has uploaded
	unowned  dueIndex                    // by deadline
	spare    [recordClasses]index.Sorted // see Task.spareKey

	needed []string // by the command being applied
}

func newBlobTable() blobTable {
	return blobTable{
		records: ordered.NewMap[uint64, *fsmpb.BlobRecord](), chunks: packed.New[blobChunk](chunkFormat{}, packed.NoMemory),
		byRef: make(map[string]*fsmpb.BlobRecord), owners: make(map[string]int), attempts: make(map[uint64][]string),
	}
}

// roomFor is what a blob takes of the limit.
func roomFor(size uint32) int64 { return max(int64(size), leastBlobRoom) }

// dueAt returns when a blob, which may be nil, is removed; 0: it has an owner.
func (x *blobTable) dueAt(b *fsmpb.BlobRecord) int64 {
	if b == nil || len(b.Fences) > 0 || x.owners[b.Blob] > 0 {
		return 0
	}
	return max(b.Deadline, 1)
}

// own adds n to the owners of blobs.
func (x *blobTable) own(refs []string, n int) {
	for _, ref := range refs {
		b := x.byRef[ref]
		at := x.dueAt(b)
		if x.owners[ref] += n; x.owners[ref] == 0 {
			delete(x.owners, ref)
		}
		x.unowned.move(b.GetUpload(), &at, x.dueAt(b))
	}
}

// putBlob stores b in place of old. Either may be nil.
func (m *Machine) putBlob(old, b *fsmpb.BlobRecord) {
	x := &m.blobs
	if old != nil {
		m.sum -= hashBlob(old)
		x.used -= roomFor(old.Size)
		x.unowned.remove(x.dueAt(old), old.Upload)
		x.records.Delete(old.Upload)
		delete(x.byRef, old.Blob)
	}
	if b == nil {
		return
	}
	m.sum += hashBlob(b)
	x.used += roomFor(b.Size)
	x.unowned.add(x.dueAt(b), b.Upload)
	x.records.Set(b.Upload, b)
	if b.Blob != "" {
		x.byRef[b.Blob] = b
	}
}

func hashBlob(b *fsmpb.BlobRecord) base.Hash {
	h := base.Hash(b.Upload).Text(b.Blob).Pair(uint64(b.Size), uint64(b.Written)).Word(uint64(b.Deadline)).Pair(b.Task, b.Fence)
	for _, n := range slices.Concat(b.Tokens, b.Fences) {
		h = h.Word(n)
	}
	return h
}

// editBlob changes a blob, if it exists.
func (m *Machine) editBlob(ref string, change func(*fsmpb.BlobRecord)) {
	if old := m.blobs.byRef[ref]; old != nil {
		b := proto.CloneOf(old)
		change(b)
		m.putBlob(old, b)
	}
}

func (m *Machine) clearBlobDeadline(ref string) {
	if m.blobs.byRef[ref].GetDeadline() != 0 {
		m.editBlob(ref, func(b *fsmpb.BlobRecord) { b.Deadline = 0 })
	}
}

// dropBlob removes a blob or an upload with its chunks.
func (m *Machine) dropBlob(b *fsmpb.BlobRecord) {
	for at := uint32(0); at < b.Written; at += BlobChunk {
		m.blobs.chunks.Delete(chunkID(b.Upload, at))
	}
	m.putBlob(b, nil)
}

// dropUnownedBlobs removes the blobs that have neither an owner nor time left.
func (m *Machine) dropUnownedBlobs() {
	for it, ok := m.blobs.unowned.First(); ok && it.At <= m.now; it, ok = m.blobs.unowned.First() {
		b, _ := m.blobs.records.Get(it.ID)
		m.dropBlob(b)
	}
}

// settleBlobs ends a command. Until then a blob can pass from one owner to the next.
func (m *Machine) settleBlobs(o Outcome) {
	if o == Accepted {
		for _, ref := range m.blobs.needed {
			m.clearBlobDeadline(ref)
		}
	}
	m.blobs.needed = nil
	m.dropUnownedBlobs()
}

// BlobUsage is how much room blobs take and may take, in bytes.
type BlobUsage struct {
	Used, Limit int64
	Rejected    uint64 // uploads that had no room
}

// BlobUsage returns the room of blobs.
func (m *Machine) BlobUsage() BlobUsage {
	limit := min(cmp.Or(m.blobs.limit, DefaultBlobBytes), 1<<62)
	return BlobUsage{m.blobs.used, int64(limit), m.blobs.rejected}
}

// Blobs yields the blobs and the uploads in progress, oldest first. The caller must not change them.
func (m *Machine) Blobs(yield func(*fsmpb.BlobRecord) bool) {
	m.blobs.records.Scan(func(_ uint64, b *fsmpb.BlobRecord) bool { return yield(b) })
}

// ReadBlob returns the chunk of a blob that begins at an offset, or nil. The caller must not change it.
func (m *Machine) ReadBlob(ref string, offset int) []byte {
	b := m.blobs.byRef[ref]
	if offset >= int(b.GetSize()) {
		return nil
	}
	c, _ := m.blobs.chunks.Get(chunkID(b.Upload, uint32(offset)))
	return c.data
}
