package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// ErrDamaged is returned for files whose contents this package did not write.
var ErrDamaged = datadir.ErrDamaged

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// The kinds of frames.
const (
	kindBatch     = iota + 1 // entries
	kindDropBack             // payload: the first deleted index
	kindDropFront            // payload: the last deleted index
	kindMark                 // empty; all earlier frames were durable
	kindSeal                 // no payload; ends this segment, and records that a next segment exists
	lastKind      = kindSeal
)

const (
	frameHeaderSize = 16
	batchHeaderSize = 8 + 4
	entryHeaderSize = 8 + 8 + 4 + 4 + 1
	frameAlign      = 8
)

// frame is a frame that was read from a segment.
type frame struct {
	offset  int64 // within the file
	kind    uint32
	payload []byte
}

// frameSize returns the size in the file of a frame with n bytes of payload.
func frameSize(n int) int64 {
	return (frameHeaderSize + int64(n) + frameAlign - 1) / frameAlign * frameAlign
}

// frameTag binds a frame to its segment and its offset.
func frameTag(salt uint32, offset int64) uint32 { return salt ^ uint32(offset/frameAlign) }

// startFrame resets b to a placeholder for a frame's header.
func startFrame(b []byte) []byte { return append(b[:0], make([]byte, frameHeaderSize)...) }

// finishFrame fills in the header of the frame in b, and pads the frame.
func finishFrame(b []byte, kind, salt uint32, offset int64) []byte {
	binary.LittleEndian.PutUint32(b[0:], uint32(len(b)-frameHeaderSize))
	binary.LittleEndian.PutUint32(b[4:], kind)
	binary.LittleEndian.PutUint32(b[8:], frameTag(salt, offset))
	binary.LittleEndian.PutUint32(b[12:], frameCRC(b[:12], b[frameHeaderSize:]))
	for len(b)%frameAlign != 0 {
		b = append(b, 0)
	}
	return b
}

func frameCRC(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, payload)
}

// appendBatch appends a batch's payload to b.
func appendBatch(b []byte, logs []*raft.Log) []byte {
	b = binary.LittleEndian.AppendUint64(b, logs[0].Index)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(logs)))
	for _, l := range logs {
		b = appendEntry(b, l)
	}
	return b
}

func batchSize(logs []*raft.Log) int {
	n := batchHeaderSize
	for _, l := range logs {
		n += entryHeaderSize + len(l.Extensions) + len(l.Data)
	}
	return n
}

// zeroTimeNanos encodes the zero time.Time.
const zeroTimeNanos = math.MinInt64

func appendEntry(b []byte, l *raft.Log) []byte {
	appendedAt := int64(zeroTimeNanos)
	if !l.AppendedAt.IsZero() {
		appendedAt = l.AppendedAt.UnixNano()
	}
	b = binary.LittleEndian.AppendUint64(b, l.Term)
	b = binary.LittleEndian.AppendUint64(b, uint64(appendedAt))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Data)))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(l.Extensions)))
	b = append(b, byte(l.Type))
	b = append(b, l.Extensions...)
	return append(b, l.Data...)
}

// entryLen returns the encoded length of an entry, given its header.
func entryLen(head []byte) int64 {
	return entryHeaderSize + int64(binary.LittleEndian.Uint32(head[16:])) + int64(binary.LittleEndian.Uint32(head[20:]))
}

// decodeEntry decodes the entry at the start of b into out, whose slices alias b.
func decodeEntry(b []byte, index uint64, out *raft.Log) error {
	if len(b) < entryHeaderSize || int64(len(b)) < entryLen(b) {
		return fmt.Errorf("entry %d is truncated: %w", index, ErrDamaged)
	}
	data := int(binary.LittleEndian.Uint32(b[16:]))
	ext := int(binary.LittleEndian.Uint32(b[20:]))
	*out = raft.Log{
		Index: index, Term: binary.LittleEndian.Uint64(b), Type: raft.LogType(b[24]),
		Extensions: b[entryHeaderSize : entryHeaderSize+ext : entryHeaderSize+ext],
		Data:       b[entryHeaderSize+ext : entryHeaderSize+ext+data : entryHeaderSize+ext+data],
	}
	if appendedAt := int64(binary.LittleEndian.Uint64(b[8:])); appendedAt != zeroTimeNanos {
		out.AppendedAt = time.Unix(0, appendedAt).UTC()
	}
	return nil
}

// walkBatch calls visit for each entry of a batch, with its offset in the payload.
func walkBatch(payload []byte, visit func(l *raft.Log, offset int) error) error {
	if len(payload) < batchHeaderSize {
		return fmt.Errorf("batch of %d bytes: %w", len(payload), ErrDamaged)
	}
	index := binary.LittleEndian.Uint64(payload)
	n := binary.LittleEndian.Uint32(payload[8:])
	pos := batchHeaderSize
	var l raft.Log
	for range n {
		if err := decodeEntry(payload[pos:], index, &l); err != nil {
			return err
		}
		if err := visit(&l, pos); err != nil {
			return err
		}
		pos += entryHeaderSize + len(l.Extensions) + len(l.Data)
		index++
	}
	if pos != len(payload) {
		return fmt.Errorf("batch with %d bytes too many: %w", len(payload)-pos, ErrDamaged)
	}
	return nil
}
