package archive

import (
	"encoding/binary"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

// maxBatchBytes is the size at which a batch is full.
const maxBatchBytes = 256 << 10

// Record is an archived task.
type Record struct {
	*fsm.Task
	WithoutPayload bool   // see fsm.Task.WithoutPayload
	Number         uint64 // the record's number within its series
	head           []byte // the packed form of Task, or nil if unknown
}

// recordBatch is the uncompressed form of a block. Each record is encoded as
//
//	varint   twice the delta from the previous record number, plus one if WithoutPayload is set
//	varint   the signed delta from the previous ID
//	bytes    the head, as fsm.Packer writes it
//	bytes    the payload; empty for a large value with the same number as the previous record
//
// where bytes is a varint length followed by the contents. The deltas of the first record are
// relative to the start of the span and to ID 0.
type recordBatch struct {
	blockInfo
	raw  []byte
	keys bloomKeys

	lastNumber, lastID uint64

	// The remaining fields are used while the batch waits for the writer. Archive.mu guards them.
	startTime    time.Time
	erasureCount uint64 // erasureCount is the cluster's total number of deletions at startTime.
	closed       bool   // the batch accepts no more records
	// shared is set if a search may be reading the slices raw and unread, which must then not be
	// reused.
	shared bool

	backlogBytes int // the bytes that this batch adds to Archive.backlogBytes
	// unread refers to the batch's tasks until writer.readTasks encodes them. While it is set, raw
	// and keys are empty.
	unread []unreadTask

	// values refers to the parts of large values that the batch holds. If it is set, raw and keys
	// are empty, and readValues encodes the records on demand.
	values     []fsm.ValuePart
	valueBytes int64
}

func newBatch(covers Span) *recordBatch {
	return &recordBatch{Span: covers, lastNumber: covers.From}
}

// recordPacker holds the reusable buffers for encoding records.
type recordPacker struct {
	fsm.Packer
	head []byte
}

func (b *recordBatch) add(p *recordPacker, r Record) {
	number := r.Number
	step := (number - b.lastNumber) << 1
	if r.WithoutPayload {
		step |= 1
	}
	payload := r.Payload
	if !r.Extras.IsPlain() && r.Extras.Target != nil { // the task belongs to a broadcast, which stores the payload for all its tasks
		payload = nil
	}
	if isLargeValueRecord(r.Task) && b.count > 0 && number == b.lastNumber {
		payload = nil
	}
	if r.head == nil {
		p.head = p.AppendHead(p.head[:0], r.Task)
		r.head = p.head
	}
	b.raw = binary.AppendVarint(binary.AppendUvarint(b.raw, step), int64(r.ID-b.lastID))
	b.raw = append(binary.AppendUvarint(b.raw, uint64(len(r.head))), r.head...)
	b.raw = append(binary.AppendUvarint(b.raw, uint64(len(payload))), payload...)
	b.lastNumber = number
	b.lastID = r.ID
	b.To = max(b.To, number)
	b.blockInfo.add(r.Task)
	b.keys.add(r.Task)
}

// forEachRecord decodes a batch whose span starts at from, and calls visit for each record with an
// ID in [low, high]. A record is valid only during its call to visit.
func forEachRecord(u *fsm.Unpacker, raw []byte, from, low, high uint64, visit func(Record)) error {
	number, id := from, uint64(0)
	var lastPayload []byte
	for c := (segment.Cursor{Rest: raw}); len(c.Rest) > 0; {
		step, idDelta := c.Number(), c.Number()
		number, id = number+step>>1, id+(idDelta>>1^-(idDelta&1))
		head, payload := c.Bytes(), c.Bytes()
		if c.Err != nil {
			return segment.ErrDamaged
		}
		if len(payload) > 0 {
			lastPayload = payload
		}
		if id < low || id > high {
			continue
		}
		t := u.Task(id, head, payload)
		if t == nil {
			return segment.ErrDamaged
		}
		if isLargeValueRecord(t) {
			t.Payload = lastPayload
		}
		visit(Record{Task: t, WithoutPayload: step&1 != 0, Number: number})
	}
	return nil
}
