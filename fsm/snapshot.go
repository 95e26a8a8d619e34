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
	snapshotMagic   = "taskraft"
	snapshotVersion = 1
	frameSize       = 256 << 10 // a block is flushed when it is this long
	maxFrame        = 1 << 30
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
	recordKinds

	// countedKinds have a place in the trailer. Later kinds count with the last of them.
	countedKinds = pushKind + 1
)

func (k recordKind) counted() recordKind { return min(k, countedKinds-1) }

// Snapshot is a frozen copy of the table, taken in an instant under the write lock
// and written outside it.
type Snapshot struct {
	meta     *fsmpb.Meta // without the lists that take longer than an instant to build
	tokens   *Tokens
	members  ordered.Map[string, *fsmpb.SetMember]
	queues   ordered.Map[string, *queueRecord]
	clients  ordered.Map[string, *client]
	tasks    taskTable
	requests packed.Store[request]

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
		HashChain: uint64(m.chain), HashSum: uint64(m.totalSum()),
		RemovedSubmitted: m.removed.submitted, RemovedTrimmed: m.removed.trimmed,
		UnnamedSubmitted: m.unnamed.submitted, UnnamedTrimmed: m.unnamed.trimmed,
		Locked: m.lock.Locked, LockChanges: m.lock.Changes,
		RestoreId: []byte(m.restoreID), Restores: m.restores, Archive: m.archive.record(), Level6From: m.level6From,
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

		valueOwners: ordered.Copy(m.blobs.archived.byBlob),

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
		if lost := recovered(recover()); lost != nil {
			n, err = b.n, lost
		}
	}()
	s.write(b, snapshotVersion, func() {
		s.tasks.Scan(func(_ uint64, t *Task) bool { return b.task(t) })
		sorter := requestSorter{to: b, byTime: s.meta.Level >= feature.PackedStorage}
		s.requests.Scan(func(_ uint64, r *request) bool { return sorter.add(r) })
		sorter.flush()
	})
	s.blobs.chunks.Scan(func(_ uint64, c *blobChunk) bool { return b.blobChunk(c) })
	b.trailer()
	return b.n, b.Err
}

// write writes a snapshot up to the chunks of blobs. stores writes the records of tasks and request ids.
func (s *Snapshot) write(b *snapshotWriter, version uint16, stores func()) {
	b.write(binary.BigEndian.AppendUint16([]byte(snapshotMagic), version))
	meta := proto.CloneOf(s.meta)
	s.tokens.AddToSnapshot(meta)
	if meta.Archive != nil {
		meta.Archive.ValueOwners = s.valueOwners.Values()
	}
	s.childTasks.addToMeta(meta)
	s.dependencies.addToMeta(meta)
	s.uniqueKeys.addToMeta(meta)
	b.record(metaKind, &fsmpb.Record{Kind: &fsmpb.Record_Meta{Meta: meta}})
	s.members.Scan(func(_ string, c *fsmpb.SetMember) bool {
		return b.record(memberKind, &fsmpb.Record{Kind: &fsmpb.Record_Member{Member: &fsmpb.MemberRecord{Member: c}}})
	})
	s.queues.Scan(func(_ string, q *queueRecord) bool {
		return b.record(queueKind, &fsmpb.Record{Kind: &fsmpb.Record_Queue{Queue: recordOfQueue(q)}})
	})
	s.sessions.write(b)
	s.batches.write(b)
	s.dependencies.write(b)
	stores()
	s.clients.Scan(func(_ string, c *client) bool {
		return b.record(clientKind, &fsmpb.Record{Kind: &fsmpb.Record_Client{Client: recordOfClient(c)}})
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
	counts   [countedKinds]uint64
	n        int64
}

func (b *snapshotWriter) write(p []byte) {
	if b.Err != nil {
		return
	}
	n, err := b.w.Write(p)
	b.n += int64(n)
	b.Err = err
}

// record adds one record and reports whether to go on.
func (b *snapshotWriter) record(k recordKind, r *fsmpb.Record) bool {
	start := b.Begin()
	b.Message(r)
	return b.end(k, start)
}

// task adds the record of a task. There may be millions of them.
func (b *snapshotWriter) task(t *Task) bool {
	start := b.Begin()
	kind := b.Open(recordTask)
	if t.IsContinuationOf(&b.lastTask) {
		b.NextTask(t, &b.lastTask)
	} else {
		b.SnapshotEncoder.Task(t)
	}
	b.Close(kind)
	b.lastTask = *t
	return b.end(taskKind, start)
}

func (b *snapshotWriter) end(k recordKind, start int) bool {
	b.Close(start)
	b.counts[k.counted()]++
	if len(b.Buf) >= frameSize {
		b.flush()
	}
	return b.Err == nil
}

func (b *snapshotWriter) flush() {
	if b.Err != nil || len(b.Buf) == 0 {
		return
	}
	b.frame(uint32(len(b.Buf)), b.Buf)
	b.Buf = b.Buf[:0]
}

func (b *snapshotWriter) frame(length uint32, payload []byte) {
	head := binary.BigEndian.AppendUint32(make([]byte, 0, 8), length)
	b.write(binary.BigEndian.AppendUint32(head, crc32.Checksum(payload, base.Castagnoli)))
	b.write(payload)
}

func (b *snapshotWriter) trailer() {
	b.flush()
	counts := make([]byte, 0, 8*countedKinds)
	for _, n := range b.counts {
		counts = binary.BigEndian.AppendUint64(counts, n)
	}
	b.frame(0, counts)
}
