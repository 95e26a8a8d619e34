package fsm

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This is version 1 of the snapshot format. Integers are big-endian.
//
//	header   8 bytes magic, 2 bytes version
//	frames   4 bytes length, 4 bytes CRC32C of the payload, payload:
//	         records, each a varint length and a fsmpb.Record
//	trailer  4 bytes zero, 4 bytes CRC32C of the counts, counts:
//	         8 bytes for each kind of record
//
// The records are sorted by recordKind, and within a kind by key (for request ids, see
// snapshot_requests.go). The bytes therefore depend only on the state, so equal states write equal
// snapshots (C3).
const (
	snapshotMagic    = "taskraft"
	snapshotVersion  = 1
	targetFrameBytes = 256 << 10 // a frame is flushed once it reaches this size
	maxFrameBytes    = 1 << 30
)

// recordKind identifies a type of snapshot record. The kinds are numbered in the order in which
// they appear in a snapshot.
type recordKind int

const (
	metaKind recordKind = iota
	memberKind
	queueKind
	workerKind
	sessionKind
	batchKind
	batchChunkKind
	dependencyProgressKind
	taskKind
	requestKind
	clientKind
	scheduleKind
	sweepKind
	pushKind
	blobKind
	blobChunkKind
	numRecordKinds

	// numCountedKinds is the number of kinds that have their own count in the trailer. Later kinds
	// are added to the last count.
	numCountedKinds = pushKind + 1
)

func (k recordKind) trailerIndex() recordKind { return min(k, numCountedKinds-1) }

// Snapshot is an immutable copy of the state. It is taken in constant time under the write lock,
// and can be written without holding the lock.
type Snapshot struct {
	// meta is the snapshot's metadata record. It lacks the lists that are slow to build, which
	// Snapshot.write adds later.
	meta     *fsmpb.Meta
	tokens   *Tokens
	members  ordered.Map[string, *fsmpb.SetMember]
	queues   ordered.Map[string, *queueRecord]
	clients  ordered.Map[string, *clientRecord]
	tasks    taskTable
	requests packed.Store[requestRecord]

	archivedBlobOwners ordered.Map[string, *fsmpb.ValueOwner]

	batches      batchSnapshot
	blobs        blobSnapshot
	childTasks   childTaskSnapshot
	dependencies dependencySnapshot
	kindLimits   kindLimitSnapshot
	schedules    scheduleSnapshot
	sessions     sessionSnapshot
	sweeps       sweepSnapshot
	uniqueKeys   uniqueKeySnapshot

	indexes *frozenIndexes // nil unless SnapshotWithIndexes has frozen them
}

// Snapshot returns a copy of the state in O(1). The caller must hold the write lock, because this
// starts a new epoch: the state now shares its records with the snapshot, and copies each record
// before it modifies it.
func (m *Machine) Snapshot() *Snapshot {
	m.snapshotEpoch++
	meta := &fsmpb.Meta{
		Index: m.index, Term: m.term, Now: m.now, Level: uint32(m.level),
		LastTask: m.lastTaskID, LastFence: m.lastFence, LastToken: m.lastAccessTokenNumber,
		HashChain: uint64(m.decisionHashChain), HashSum: uint64(m.totalHashSum()),
		RemovedSubmitted: m.removedQueueTotals.submittedCount, RemovedTrimmed: m.removedQueueTotals.removedTaskCount,
		UnnamedSubmitted: m.unnamedQueueTotals.submittedCount, UnnamedTrimmed: m.unnamedQueueTotals.removedTaskCount,
		Locked: m.lock.Locked, LockChanges: m.lock.Changes,
		RestoreId: []byte(m.restoreID), Restores: m.restoreHistory, Archive: m.archive.toRecord(), Level6From: m.level6UpgradeTime,
		SkippedTimers: m.tasksByDueTime.skippedToProto(),
	}
	m.admission.snapshot(meta)
	m.deadLetters.snapshot(meta)
	m.retention.snapshot(meta)
	return &Snapshot{
		meta:     meta,
		tokens:   m.allTokens,
		members:  ordered.Copy(m.members),
		queues:   ordered.Copy(m.queues),
		clients:  ordered.Copy(m.clients),
		tasks:    m.tasks.Copy(),
		requests: m.requests.Copy(),

		archivedBlobOwners: ordered.Copy(m.blobs.refsFromArchivedTasks.byBlob),

		batches:      m.batches.snapshot(meta),
		blobs:        m.blobs.snapshot(meta),
		childTasks:   m.childTasks.snapshot(),
		dependencies: m.dependencies.snapshot(),
		kindLimits:   m.kindLimits.snapshot(),
		schedules:    m.schedules.snapshot(meta),
		sessions:     m.sessions.snapshot(meta),
		sweeps:       m.sweeps.snapshot(meta),
		uniqueKeys:   m.uniqueKeys.snapshot(),
	}
}

// Position returns the index and term of the last entry in the snapshot.
func (s *Snapshot) Position() (index, term uint64) { return s.meta.Index, s.meta.Term }

// WriteTo writes the canonical, uncompressed snapshot: a versioned header, checksummed frames of
// records, and a trailer with counts. Equal states write equal bytes. WriteTo stops at the first
// error from w. It returns a *SpillError if spilled tasks could not be read back.
func (s *Snapshot) WriteTo(w io.Writer) (n int64, err error) {
	b := &snapshotWriter{w: w}
	defer func() {
		if spillErr := asSpillError(recover()); spillErr != nil {
			n, err = b.bytesWritten, spillErr
		}
	}()
	s.write(b, snapshotVersion, func() {
		s.tasks.Scan(func(_ uint64, t *Task) bool { return b.writeTask(t) })
		sorter := requestSorter{writer: b, sortByCreationTime: s.meta.Level >= feature.PackedStorage}
		s.requests.Scan(func(_ uint64, r *requestRecord) bool { return sorter.add(r) })
		sorter.flush()
	})
	s.blobs.chunks.Scan(func(_ uint64, c *blobChunk) bool { return b.writeBlobChunk(c) })
	b.writeTrailer()
	return b.bytesWritten, b.Err
}

// write writes a snapshot up to, but not including, the chunks of blobs. It calls writeStores to
// write the records of tasks and request ids.
func (s *Snapshot) write(b *snapshotWriter, version uint16, writeStores func()) {
	b.write(binary.BigEndian.AppendUint16([]byte(snapshotMagic), version))
	meta := proto.CloneOf(s.meta)
	s.tokens.AddToSnapshot(meta)
	if meta.Archive != nil {
		meta.Archive.ValueOwners = s.archivedBlobOwners.Values()
	}
	s.childTasks.addToMeta(meta)
	s.dependencies.addToMeta(meta)
	s.kindLimits.addToMeta(meta)
	s.uniqueKeys.addToMeta(meta)
	b.writeRecord(metaKind, &fsmpb.Record{Kind: &fsmpb.Record_Meta{Meta: meta}})
	s.members.Scan(func(_ string, c *fsmpb.SetMember) bool {
		return b.writeRecord(memberKind, &fsmpb.Record{Kind: &fsmpb.Record_Member{Member: &fsmpb.MemberRecord{Member: c}}})
	})
	s.queues.Scan(func(_ string, q *queueRecord) bool {
		return b.writeRecord(queueKind, &fsmpb.Record{Kind: &fsmpb.Record_Queue{Queue: queueToProto(q)}})
	})
	s.sessions.write(b)
	s.batches.write(b)
	s.dependencies.write(b)
	writeStores()
	s.clients.Scan(func(_ string, c *clientRecord) bool {
		return b.writeRecord(clientKind, &fsmpb.Record{Kind: &fsmpb.Record_Client{Client: clientToProto(c)}})
	})
	s.schedules.write(b)
	s.sweeps.write(b)
	s.sessions.writePushAddresses(b)
	s.blobs.write(b)
}

// snapshotWriter collects records into checksummed frames.
type snapshotWriter struct {
	record.SnapshotEncoder
	w            io.Writer
	lastTask     Task // the last task that was written
	counts       [numCountedKinds]uint64
	bytesWritten int64
}

func (b *snapshotWriter) write(p []byte) {
	if b.Err != nil {
		return
	}
	n, err := b.w.Write(p)
	b.bytesWritten += int64(n)
	b.Err = err
}

// writeRecord adds one record, and returns false once writing has failed.
func (b *snapshotWriter) writeRecord(k recordKind, r *fsmpb.Record) bool {
	start := b.Begin()
	b.Message(r)
	return b.finishRecord(k, start)
}

// writeTask is like writeRecord for a task. It uses a hand-written encoder, because there may be
// millions of tasks.
func (b *snapshotWriter) writeTask(t *Task) bool {
	start := b.Begin()
	kind := b.Open(taskFieldNumber)
	if t.IsContinuationOf(&b.lastTask) {
		b.NextTask(t, &b.lastTask)
	} else {
		b.SnapshotEncoder.Task(t)
	}
	b.Close(kind)
	b.lastTask = *t
	return b.finishRecord(taskKind, start)
}

func (b *snapshotWriter) finishRecord(k recordKind, start int) bool {
	b.Close(start)
	b.counts[k.trailerIndex()]++
	if len(b.Buf) >= targetFrameBytes {
		b.flush()
	}
	return b.Err == nil
}

func (b *snapshotWriter) flush() {
	if b.Err != nil || len(b.Buf) == 0 {
		return
	}
	b.writeFrame(uint32(len(b.Buf)), b.Buf)
	b.Buf = b.Buf[:0]
}

func (b *snapshotWriter) writeFrame(length uint32, payload []byte) {
	head := binary.BigEndian.AppendUint32(make([]byte, 0, 8), length)
	b.write(binary.BigEndian.AppendUint32(head, crc32.Checksum(payload, base.Castagnoli)))
	b.write(payload)
}

func (b *snapshotWriter) writeTrailer() {
	b.flush()
	counts := make([]byte, 0, 8*numCountedKinds)
	for _, n := range b.counts {
		counts = binary.BigEndian.AppendUint64(counts, n)
	}
	b.writeFrame(0, counts)
}
