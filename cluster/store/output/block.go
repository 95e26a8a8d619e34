package output

import (
	"encoding/binary"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// fileFormat is the segment format of an output file. In a block, From is the block's number, To is
// the time when it was written, and Count is the number of its runs. Numbers in the body are
// varints:
//
//	for each run   task, fence, attempt, offset, length, 1 if the attempt's output ends with it
//	a zstd frame   for each chunk of each run: stream, length, data
var fileFormat = segment.Format{Magic: "TKOUTPUT", Version: 1}

// maxBlockBytes is the size at which a pendingBatch stops accepting output. Each batch is written
// as one block, and this size lets a block fit into a single RPC between masters.
const maxBlockBytes = 512 << 10

// outputRun is contiguous output of one attempt within one block.
type outputRun struct {
	extent
	chunks []Chunk // append-only; no chunk is empty
}

// extent locates a contiguous range of one attempt's output, both within that output and within a
// file. An extent of length 0 only records how far the attempt's output has reached.
type extent struct {
	task, fence    uint64
	offset, length uint64
	attempt        uint32
	block          uint16
	endsAttempt    bool
}

func (e *extent) end() uint64 { return e.offset + e.length }

func newRun(c Chunk) outputRun {
	r := outputRun{task: c.Task, fence: c.Fence, attempt: c.Attempt, offset: c.Offset}
	r.extend(c)
	return r
}

// extend appends a chunk if it continues the run, and reports whether it did.
func (r *outputRun) extend(c Chunk) bool {
	if c.Fence != r.fence || c.Offset != r.end() || r.endsAttempt {
		return false
	}
	r.length += uint64(len(c.Data))
	r.endsAttempt = c.End
	c.End = false
	if len(c.Data) > 0 {
		r.chunks = append(r.chunks, c)
	}
	return true
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func boolToUint(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

func (e *extent) append(b []byte) []byte {
	return appendNumbers(b, e.task, e.fence, uint64(e.attempt), e.offset, e.length, boolToUint(e.endsAttempt))
}

func readExtent(d *segment.Cursor, block uint64) extent {
	return extent{
		task: d.Number(), fence: d.Number(), attempt: uint32(d.Number()), offset: d.Number(), length: d.Number(), endsAttempt: d.Number() == 1,
		block: uint16(block),
	}
}

// codecBuffer holds reusable memory for encoding or decoding one block.
type codecBuffer struct {
	codec segment.Codec
	raw   []byte
}

// appendBlock encodes the given ranges of output as one block, and appends it to b.
func (s *Store) appendBlock(b []byte, number uint64, writtenAt int64, runs []*outputRun) []byte {
	x := s.codecBuffers.Get().(*codecBuffer)
	defer s.codecBuffers.Put(x)
	start := len(b)
	b, x.raw = segment.BeginBlock(b), x.raw[:0]
	for _, r := range runs {
		b = r.append(b)
		for _, c := range r.chunks {
			x.raw = append(appendNumbers(x.raw, uint64(c.Stream), uint64(len(c.Data))), c.Data...)
		}
	}
	b = x.codec.Compress(b, x.raw)
	segment.EndBlock(b[start:], uint32(len(runs)), number, uint64(writtenAt))
	return b
}

// decodeExtents returns the extents that describe which output a block holds, and the output itself
// as a zstd frame.
func decodeExtents(k *segment.Block) (extents []extent, frame []byte, err error) {
	if k.From >= maxFileBlocks {
		return nil, nil, segment.ErrDamaged
	}
	d := segment.Cursor{Rest: k.Body}
	for i := uint32(0); i < k.Count && d.Err == nil; i++ {
		extents = append(extents, readExtent(&d, k.From))
	}
	return extents, d.Rest, d.Err
}

// decodeRuns decodes a block into the contiguous ranges of output that it holds. The result shares
// no memory with the block.
func (s *Store) decodeRuns(k *segment.Block) ([]*outputRun, error) {
	extents, frame, err := decodeExtents(k)
	if err != nil {
		return nil, err
	}
	x := s.codecBuffers.Get().(*codecBuffer)
	defer s.codecBuffers.Put(x)
	var d segment.Cursor
	d.Rest, d.Err = x.codec.Decompress(nil, frame)
	runs := make([]*outputRun, len(extents))
	for i, e := range extents {
		r := &outputRun{extent: e}
		for at := e.offset; at != e.end() && d.Err == nil; {
			c := Chunk{Task: e.task, Fence: e.fence, Attempt: e.attempt, Offset: at, Stream: uint8(d.Number()), Data: d.Bytes()}
			r.chunks, at = append(r.chunks, c), c.end()
		}
		runs[i] = r
	}
	return runs, d.Err
}
