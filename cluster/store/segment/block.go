package segment

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
)

const (
	// BlockHeaderSize is the size of a block without its body.
	BlockHeaderSize = 4 + 4 + 4 + 8 + 8
	// MaxBodyBytes limits the body of a block.
	MaxBodyBytes = 64 << 20
)

// Block is a unit of writing, reading and verification.
type Block struct {
	Count    uint32 // the number of records in Body
	From, To uint64 // the positions covered, inclusive
	Body     []byte
}

// Size returns the block's encoded size in bytes.
func (k *Block) Size() int64 { return BlockHeaderSize + int64(len(k.Body)) }

// Append appends the block to b.
func (k *Block) Append(b []byte) []byte {
	start := len(b)
	b = append(BeginBlock(b), k.Body...)
	EndBlock(b[start:], k.Count, k.From, k.To)
	return b
}

// BeginBlock appends a placeholder for a block's header. The caller then appends the body, and
// calls EndBlock.
func BeginBlock(b []byte) []byte { return append(b, make([]byte, BlockHeaderSize)...) }

// EndBlock fills in the header and checksum of a block that BeginBlock started.
func EndBlock(block []byte, count uint32, from, to uint64) {
	binary.BigEndian.PutUint32(block[4:], uint32(len(block)-BlockHeaderSize))
	binary.BigEndian.PutUint32(block[8:], count)
	binary.BigEndian.PutUint64(block[12:], from)
	binary.BigEndian.PutUint64(block[20:], to)
	binary.BigEndian.PutUint32(block, crc32.Checksum(block[4:], castagnoli))
}

// Read reads the block at an offset into k, reusing the memory of k.Body. size is the size of the
// segment.
func (k *Block) Read(r io.ReaderAt, offset, size int64) error {
	var head [BlockHeaderSize]byte
	if offset+BlockHeaderSize > size {
		return ErrDamaged
	}
	if _, err := r.ReadAt(head[:], offset); err != nil {
		return wrapEOF(err)
	}
	length := binary.BigEndian.Uint32(head[4:])
	if length > MaxBodyBytes || offset+BlockHeaderSize+int64(length) > size {
		return ErrDamaged
	}
	k.Count = binary.BigEndian.Uint32(head[8:])
	k.From = binary.BigEndian.Uint64(head[12:])
	k.To = binary.BigEndian.Uint64(head[20:])
	k.Body = slices.Grow(k.Body[:0], int(length))[:length]
	if n, err := r.ReadAt(k.Body, offset+BlockHeaderSize); n < len(k.Body) {
		return wrapEOF(err)
	}
	if crc32.Update(crc32.Checksum(head[4:], castagnoli), castagnoli, k.Body) != binary.BigEndian.Uint32(head[:]) {
		return ErrDamaged
	}
	return nil
}

// Scan visits the blocks between begin and size until visit returns false. A block is valid only
// during its call to visit. Scan returns the offset at which the last accepted block ends, and the
// error from reading the next block, if any.
func Scan(r io.ReaderAt, begin, size int64, visit func(offset int64, k *Block) bool) (end int64, err error) {
	var k Block
	for end = begin; end < size; end += k.Size() {
		if err := k.Read(r, end, size); err != nil || !visit(end, &k) {
			return end, err
		}
	}
	return end, nil
}

// ForEachBlock visits the blocks encoded in b. It stops at a corrupt block or an error from visit.
func ForEachBlock(b []byte, visit func(k *Block) error) (visitErr error) {
	_, err := Scan(bytes.NewReader(b), 0, int64(len(b)), func(_ int64, k *Block) bool {
		visitErr = visit(k)
		return visitErr == nil
	})
	return cmp.Or(visitErr, err)
}
