package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A blob is a large value that tasks identify by a reference. It exists while a task or an attempt
// owns it, or until its deadline, so that no reference ever lacks its blob (S49). The comment of
// fsmpb.OpenBlob states the rules. blob_upload.go creates blobs, task_blobs.go attaches them to
// tasks, and blob_share.go charges them to queues.

// blobTable holds the blobs and the uploads in progress.
type blobTable struct {
	records               ordered.Map[uint64, *fsmpb.BlobRecord] // by upload ID; immutable
	chunks                chunkStore
	refsFromArchivedTasks archivedBlobRefIndex
	lastUpload            uint64 // the latest upload ID that was issued
	configuredLimitBytes  uint64 // the limit on the total size of all blobs, in bytes; 0 means DefaultBlobBytes
	rejectedUploads       uint64 // how many uploads the limit has rejected

	// The following fields are indexes, which are derived from the blob and task records.
	recordsHash           base.Hash // the sum of the hashes of all records
	usedBytes             int64     // bytes that count towards the limit
	byRef                 map[string]*fsmpb.BlobRecord
	refCounts             map[string]int      // reference → number of uses by tasks and staged tasks
	byAttempt             map[uint64][]string // fence → the blobs that the attempt has uploaded
	unownedByDeadline     dueIndex            // blobs and uploads without an owner, ordered by deadline
	accounts              blobAccounts
	evictableTasksByQueue map[string]*evictionLists // by queue: the finished tasks that can be removed to free their blobs
	// allEvictable lists the evictable tasks of all queues together. Eviction uses it below feature
	// level 6.
	allEvictable evictionLists

	commandRefs []string // the blobs that the current command refers to
}

func newBlobTable() blobTable {
	return blobTable{
		refsFromArchivedTasks: newArchivedBlobRefIndex(),

		records: ordered.NewMap[uint64, *fsmpb.BlobRecord](), chunks: packed.New[blobChunk](chunkFormat{}, packed.NoMemory),
		byRef: make(map[string]*fsmpb.BlobRecord), refCounts: make(map[string]int), byAttempt: make(map[uint64][]string),
		accounts: newBlobAccounts(), evictableTasksByQueue: make(map[string]*evictionLists),
	}
}

func (x *blobTable) addToHash(h base.Hash) base.Hash {
	if x.lastUpload == 0 && x.configuredLimitBytes == 0 {
		return h
	}
	return h.Word(x.lastUpload).Word(x.configuredLimitBytes)
}

// nextDeadline returns the time at which the next blob without an owner is removed, or 0.
func (x *blobTable) nextDeadline() int64 { return x.unownedByDeadline.next() }

// chargedBlobBytes returns how many bytes a blob of this size counts towards the limit.
func chargedBlobBytes(size uint32) int64 { return max(int64(size), minBlobChargeBytes) }

// dueAt returns the time at which a blob is removed. It returns 0 if b is nil or has an owner.
func (x *blobTable) dueAt(b *fsmpb.BlobRecord) int64 {
	if b == nil || len(b.Fences) > 0 || x.refCounts[b.Blob] > 0 {
		return 0
	}
	return max(b.Deadline, 1)
}

// addRefs adds n to the reference count of each blob in refs, on behalf of tasks of the given
// queue.
func (x *blobTable) addRefs(queue string, refs []string, n int) {
	for _, ref := range refs {
		b := x.byRef[ref]
		dueAt := x.dueAt(b)
		x.chargeUnreferenced(b, -1)
		x.refCounts[ref] += n
		if x.refCounts[ref] == 0 {
			delete(x.refCounts, ref)
		}
		x.chargeUnreferenced(b, 1)
		x.accounts.addRef(queue, ref, n)
		x.unownedByDeadline.move(b.GetUpload(), &dueAt, x.dueAt(b))
	}
}

func hashBlob(b *fsmpb.BlobRecord) base.Hash {
	h := base.Hash(b.Upload).Text(b.Blob).Pair(uint64(b.Size), uint64(b.Written)).Word(uint64(b.Deadline)).Pair(b.Task, b.Fence)
	for _, n := range slices.Concat(b.Tokens, b.Fences) {
		h = h.Word(n)
	}
	if b.Queue != "" {
		h = h.Text(b.Queue)
	}
	return h
}

// put replaces the record old with b, and updates the indexes and the hash. Either record may be
// nil.
func (x *blobTable) put(old, b *fsmpb.BlobRecord) {
	if old != nil {
		x.recordsHash -= hashBlob(old)
		x.usedBytes -= chargedBlobBytes(old.Size)
		x.chargeUnreferenced(old, -1)
		x.unownedByDeadline.remove(x.dueAt(old), old.Upload)
		x.records.Delete(old.Upload)
		delete(x.byRef, old.Blob)
	}
	if b == nil {
		return
	}
	x.recordsHash += hashBlob(b)
	x.usedBytes += chargedBlobBytes(b.Size)
	x.chargeUnreferenced(b, 1)
	x.unownedByDeadline.add(x.dueAt(b), b.Upload)
	x.records.Set(b.Upload, b)
	if b.Blob != "" {
		x.byRef[b.Blob] = b
	}
}

// edit applies change to a copy of a blob's record, and stores the copy. It does nothing if the
// blob does not exist.
func (x *blobTable) edit(ref string, change func(*fsmpb.BlobRecord)) {
	if old := x.byRef[ref]; old != nil {
		b := proto.CloneOf(old)
		change(b)
		x.put(old, b)
	}
}

// clearDeadline clears a blob's deadline, so that the blob is removed as soon as it has no owner.
func (x *blobTable) clearDeadline(ref string) {
	if x.byRef[ref].GetDeadline() != 0 {
		x.edit(ref, func(b *fsmpb.BlobRecord) { b.Deadline = 0 })
	}
}

// drop removes a blob or an unfinished upload, with its chunks. A blob that archived tasks have
// owned is passed to the archive first.
func (x *blobTable) drop(b *fsmpb.BlobRecord) {
	x.archiveBlob(b.Blob)
	for offset := uint32(0); offset < b.Written; offset += BlobChunk {
		x.chunks.Delete(chunkID(b.Upload, offset))
	}
	x.put(b, nil)
}

// dropUnowned removes the blobs without an owner whose deadlines have passed.
func (x *blobTable) dropUnowned(now int64) {
	for it, ok := x.unownedByDeadline.First(); ok && it.At <= now; it, ok = x.unownedByDeadline.First() {
		b, _ := x.records.Get(it.ID)
		x.drop(b)
	}
}

// finishCommand removes the blobs that a command has left without an owner. The removal waits for
// the end of the command, because a command can pass a blob from one owner to the next. If the
// command was accepted, finishCommand first clears the deadlines of the blobs that the command
// refers to, so that only their owners keep them alive.
func (x *blobTable) finishCommand(o Outcome, now int64) {
	if o == Accepted {
		for _, ref := range x.commandRefs {
			x.clearDeadline(ref)
		}
	}
	x.commandRefs = nil
	x.dropUnowned(now)
}

// releaseUploads removes an attempt from the owners of the blobs that it has uploaded.
func (x *blobTable) releaseUploads(fence uint64) {
	for _, ref := range x.byAttempt[fence] {
		x.edit(ref, func(b *fsmpb.BlobRecord) {
			b.Fences = slices.DeleteFunc(b.Fences, func(f uint64) bool { return f == fence })
		})
	}
	delete(x.byAttempt, fence)
}

// attemptOwns reports whether t's current attempt has uploaded all of the given blobs. It ignores
// empty references.
func (x *blobTable) attemptOwns(t *Task, refs ...string) bool {
	for _, ref := range refs {
		if ref != "" && !slices.Contains(x.byRef[ref].GetFences(), t.Fence) {
			return false
		}
	}
	return true
}

// attemptOwnsChildBlobs reports whether t's current attempt has uploaded every blob that its new
// child tasks refer to. waits contains the specs of those child tasks.
func (x *blobTable) attemptOwnsChildBlobs(t *Task, waits []*fsmpb.Park) bool {
	return !slices.ContainsFunc(waits, func(p *fsmpb.Park) bool {
		return !x.attemptOwns(t, record.BlobRefs(record.BlobsFromSpec(p.GetCall()))...)
	})
}

// onTaskRemoved updates the deadlines of a removed task's blobs. If a user deleted the task, the
// deadlines are cleared. Otherwise they are extended for the blobs that a client may still be
// waiting to download: the task's result, the values that its handler has published, and its
// answers to signals.
func (x *blobTable) onTaskRemoved(t *Task, reason TrimReason) {
	if reason != TrimDeleted {
		for _, ref := range t.OutcomeBlobs() {
			x.edit(ref, func(b *fsmpb.BlobRecord) { b.Deadline = max(b.Deadline, base.AddTime(t.FinishedAt, KeepResultBlob)) })
		}
		return
	}
	for _, ref := range t.OwnedBlobs() {
		x.clearDeadline(ref)
	}
}

// BlobUsage is the storage that blobs use, and its limit, in bytes.
type BlobUsage struct {
	Used, Limit int64
	Rejected    uint64 // uploads that the limit has rejected
	// HeldQueues is the number of queues that start fewer tasks because they are short of blob
	// storage.
	HeldQueues int
}

// BlobUsage returns the storage that blobs use.
func (m *Machine) BlobUsage() BlobUsage {
	return BlobUsage{m.blobs.usedBytes, m.blobs.limitBytes(), m.blobs.rejectedUploads, m.admission.queueThrottles.countQueuesThrottledForBlobs()}
}

// Blobs yields the records of the blobs and of the uploads in progress, oldest first. The caller
// must not modify them.
func (m *Machine) Blobs(yield func(*fsmpb.BlobRecord) bool) {
	m.blobs.records.Scan(func(_ uint64, b *fsmpb.BlobRecord) bool { return yield(b) })
}

// ReadBlob returns the chunk of a blob that starts at offset, or nil. The caller must not modify
// the chunk.
func (m *Machine) ReadBlob(ref string, offset int) []byte {
	b := m.blobs.byRef[ref]
	if offset >= int(b.GetSize()) {
		return nil
	}
	c, _ := m.blobs.chunks.Get(chunkID(b.Upload, uint32(offset)))
	return c.data
}
