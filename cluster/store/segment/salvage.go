package segment

import (
	"encoding/binary"
	"errors"
	"io"
)

const (
	salvageWindowBytes = 64 << 10
	// maxCount and maxPosition bound the Count and From fields of any real block. In the search for
	// an intact block, they rule out most offsets without computing a checksum.
	maxCount    = 1 << 24
	maxPosition = 1 << 48
)

// Salvage visits every intact block between begin and size, and reports whether it skipped any
// bytes. A block is valid only during its call to visit. A returned error is a read error, and
// implies nothing about the contents.
func Salvage(r io.ReaderAt, begin, size int64, visit func(offset int64, k *Block)) (damaged bool, err error) {
	for begin < size && err == nil {
		begin, err = Scan(r, begin, size, func(offset int64, k *Block) bool { visit(offset, k); return true })
		if errors.Is(err, ErrDamaged) {
			damaged = true
			begin, err = nextIntactBlock(r, begin, size)
		}
	}
	return damaged, err
}

// claimedSize interprets b as a block header. It returns the block's size, and whether the header
// is plausible.
func claimedSize(b []byte) (size int64, plausible bool) {
	length := binary.BigEndian.Uint32(b[4:])
	count := binary.BigEndian.Uint32(b[8:])
	return BlockHeaderSize + int64(length), length > 0 && length <= MaxBodyBytes && count <= maxCount && binary.BigEndian.Uint64(b[12:]) <= maxPosition
}

// nextIntactBlock returns the offset of the first intact block after a corrupt one, or size if
// there is none. A payload can look like a block, so a candidate needs more evidence. Either the
// corrupt block's length or its checksum shows that it ends at the candidate, or the candidate lies
// outside that block and is followed by another intact block or the end of the file.
func nextIntactBlock(r io.ReaderAt, corruptAt, size int64) (int64, error) {
	var k, other Block
	var end int64
	var trusted bool
	window := make([]byte, salvageWindowBytes+BlockHeaderSize)
	for base := corruptAt; base < size; base += salvageWindowBytes {
		n, err := r.ReadAt(window, base)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}
		for i := range n - BlockHeaderSize {
			at := base + int64(i)
			claimed, plausible := claimedSize(window[i:])
			if at == corruptAt {
				end, trusted = at+claimed, plausible
			}
			if at < corruptAt+BlockHeaderSize || !plausible {
				continue
			}
			if err = k.Read(r, at, size); err == nil && at != end {
				err = other.Read(lengthPatchingReader{r, corruptAt, uint32(at - corruptAt - BlockHeaderSize)}, corruptAt, size)
				if next := at + claimed; (at > end || !trusted) && (next == size || other.Read(r, next, size) == nil) {
					err = nil
				}
			}
			if !errors.Is(err, ErrDamaged) {
				return at, err
			}
		}
	}
	return size, nil
}

// lengthPatchingReader replaces the length field in the header of the block at offset. That tests
// whether only the block's length is corrupt, because its checksum then matches with the right
// length.
type lengthPatchingReader struct {
	r      io.ReaderAt
	offset int64
	length uint32
}

func (x lengthPatchingReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := x.r.ReadAt(b, offset)
	if offset == x.offset {
		binary.BigEndian.PutUint32(b[4:], x.length)
	}
	return n, err
}
