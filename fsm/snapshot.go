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

// The snapshot's format, version 1. Integers are big-endian.
//
//	header   8 bytes magic, 2 bytes version
//	blocks   4 bytes length, 4 bytes CRC32C of the payload, payload:
//	         records, each a varint length and a fsmpb.Record
//	trailer  4 bytes zero, 4 bytes CRC32C of the counts, counts:
//	         for each kind of record 8 bytes
//
// The records stand in the order of recordKind and in it by key (request ids: snapshot_requests.go), which makes the
// bytes a function of the table (C3): equal tables, equal bytes.
const (
	snapshotMagic    = "taskraft"
	snapshotVersion  = 1
	targetFrameBytes = 256 << 10 // a block is flushed when it is this long
	maxFrameBytes    = 1 << 30
)

// recordKind numbers the tables in the order in which they are in a snapshot.
type recordKind int

const (
	metaKind recordKind = iota
	memberKind
	queueKind
	workerKind
	sessionKind
	batchKind
	chunkKind
	releaseKind
	taskKind
	requestKind
	clientKind
	scheduleKind
	sweepKind
	pushKind
	blobKind
	blobChunkKind
	numRecordKinds

	// numCountedKinds have a place in the trailer. Later kinds count with the last of them.
	numCountedKinds = pushKind + 1
)

func (k recordKind) trailerIndex() recordKind { return min(k, numCountedKinds-1) }

// Snapshot is a frozen copy of the table, taken in an instant under the write lock
// and written outside it.
type Snapshot struct {
	meta     *fsmpb.Meta // without the lists that take longer than an instant to build
	tokens   *Tokens
	members  ordered.Map[string, *fsmpb.SetMember]
	queues   ordered.Map[string, *queueRecord]
	clients  ordered.Map[string, *clientRecord]
	tasks    taskTable
	requests packed.Store[requestRecord]

	valueOwners ordered.Map[string, *fsmpb.ValueOwner]

	batches      batchSnapshot
	blobs        blobSnapshot
	childTasks   childTaskSnapshot
	dependencies dependencySnapshot
	schedules    scheduleSnapshot
	sessions     sessionSnapshot
	sweeps       sweepSnapshot
	uniqueKeys   uniqueKeySnapshot

	indexes *frozenIndexes // nil unless SnapshotWithIndexes has frozen them
}

// Snapshot returns a copy of the table in O(1). It needs the write lock: from now on the table
// shares its records with the snapshot, and copies each before it changes it.
func (m *Machine) Snapshot() *Snapshot {
	m.epoch++
	meta := &fsmpb.Meta{
		Index: m.index, Term: m.term, Now: m.now, Level: uint32(m.level),
		LastTask: m.lastTask, LastFence: m.lastFence, LastToken: m.lastToken,
		HashChain: uint64(m.hashChain), HashSum: uint64(m.totalSum()),
		RemovedSubmitted: m.removedQueueTotals.submitted, RemovedTrimmed: m.removedQueueTotals.trimmed,
		UnnamedSubmitted: m.unnamedQueueTotals.submitted, UnnamedTrimmed: m.unnamedQueueTotals.trimmed,
		Locked: m.lock.Locked, LockChanges: m.lock.Changes,
		RestoreId: []byte(m.restoreID), Restores: m.restores, Archive: m.archive.toRecord(), Level6From: m.level6From,
	}
	m.admission.snapshot(meta)
	m.dead.snapshot(meta)
	m.retention.snapshot(meta)
	return &Snapshot{
		meta:     meta,
		tokens:   m.allTokens,
		members:  ordered.Copy(m.members),
		queues:   ordered.Copy(m.queues),
		clients:  ordered.Copy(m.clients),
		tasks:    m.tasks.Copy(),
		requests: m.requests.Copy(),

		valueOwners: ordered.Copy(m.blobs.archivedOwners.byBlob),

		batches:      m.batches.snapshot(meta),
		blobs:        m.blobs.snapshot(meta),
		childTasks:   m.childTasks.snapshot(),
		dependencies: m.dependencies.snapshot(),
		schedules:    m.schedules.snapshot(meta),
		sessions:     m.sessions.snapshot(meta),
		sweeps:       m.sweeps.snapshot(meta),
		uniqueKeys:   m.uniqueKeys.snapshot(),
	}
}

// Position returns index and term of the last entry in the snapshot.
func (s *Snapshot) Position() (index, term uint64) { return s.meta.Index, s.meta.Term }

// WriteTo writes the canonical, uncompressed snapshot: a versioned header, checksummed blocks of
// records in the order of the tables, and a trailer with counts. Equal tables write equal bytes.
// The first error of w ends it. A *SpillError: tasks could not be read back.
func (s *Snapshot) WriteTo(w io.Writer) (n int64, err error) {
	b := &snapshotWriter{w: w}
	defer func() {
		if spillErr := asSpillError(recover()); spillErr != nil {
			n, err = b.written, spillErr
		}
	}()
	s.write(b, snapshotVersion, func() {
		s.tasks.Scan(func(_ uint64, t *Task) bool { return b.writeTask(t) })
		sorter := requestSorter{writer: b, byTime: s.meta.Level >= feature.PackedStorage}
		s.requests.Scan(func(_ uint64, r *requestRecord) bool { return sorter.add(r) })
		sorter.flush()
	})
	s.blobs.chunks.Scan(func(_ uint64, c *blobChunk) bool { return b.writeBlobChunk(c) })
	b.writeTrailer()
	return b.written, b.Err
}

// write writes a snapshot up to the chunks of blobs. stores writes the records of tasks and request ids.
func (s *Snapshot) write(b *snapshotWriter, version uint16, writeStores func()) {
	b.write(binary.BigEndian.AppendUint16([]byte(snapshotMagic), version))
	meta := proto.CloneOf(s.meta)
	s.tokens.AddToSnapshot(meta)
	if meta.Archive != nil {
		meta.Archive.ValueOwners = s.valueOwners.Values()
	}
	s.childTasks.addToMeta(meta)
	s.dependencies.addToMeta(meta)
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
	s.sessions.writePushes(b)
	s.blobs.write(b)
}

// snapshotWriter collects records into checksummed blocks.
type snapshotWriter struct {
	record.SnapshotEncoder
	w        io.Writer
	lastTask Task // the task written last
	counts   [numCountedKinds]uint64
	written  int64
}

func (b *snapshotWriter) write(p []byte) {
	if b.Err != nil {
		return
	}
	n, err := b.w.Write(p)
	b.written += int64(n)
	b.Err = err
}

// writeRecord adds one record and reports whether to go on.
func (b *snapshotWriter) writeRecord(k recordKind, r *fsmpb.Record) bool {
	start := b.Begin()
	b.Message(r)
	return b.finishRecord(k, start)
}

// writeTask adds the record of a task. There may be millions of them.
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
