package packed

import (
	"encoding/binary"

	"github.com/taskraft/taskraft/internal/codec/protofast"
)

// HeadWriter encodes an item's head, which is all of its fields except the payload. It appends each
// value to Buf.
type HeadWriter struct{ protofast.Writer }

// Uvarint appends an unsigned varint. Unlike binary.AppendUvarint it appends to the field directly,
// so the compiled code stores only the new length and not the whole slice header.
func (w *HeadWriter) Uvarint(v uint64) {
	for ; v >= 0x80; v >>= 7 {
		w.Buf = append(w.Buf, byte(v)|0x80)
	}
	w.Buf = append(w.Buf, byte(v))
}

// Varint appends a signed varint in zigzag encoding.
func (w *HeadWriter) Varint(v int64) { w.Uvarint(uint64(v<<1 ^ v>>63)) }

// Uint64 appends 8 little-endian bytes.
func (w *HeadWriter) Uint64(v uint64) { w.Buf = binary.LittleEndian.AppendUint64(w.Buf, v) }

// String appends a length-prefixed string.
func (w *HeadWriter) String(s string) {
	w.Uvarint(uint64(len(s)))
	if s != "" {
		w.Buf = append(w.Buf, s...)
	}
}

// Bytes appends a length-prefixed byte slice.
func (w *HeadWriter) Bytes(b []byte) {
	w.Uvarint(uint64(len(b)))
	w.Buf = append(w.Buf, b...)
}

// HeadReader reads the values that a HeadWriter has written. After malformed input it returns zeros, and Failed reports
// true.
type HeadReader struct {
	buf               []byte
	offset            int
	sawMalformedInput bool
}

// NewHeadReader returns a reader at the start of b.
func NewHeadReader(b []byte) HeadReader { return HeadReader{buf: b} }

// Uvarint reads an unsigned varint. Unlike binary.Uvarint it is small enough to be inlined.
func (r *HeadReader) Uvarint() (v uint64) {
	for shift := uint(0); uint(r.offset) < uint(len(r.buf)) && shift < 64; shift += 7 {
		b := r.buf[r.offset]
		r.offset++
		v |= uint64(b&0x7f) << shift
		if b < 0x80 {
			return v
		}
	}
	r.sawMalformedInput = true
	return 0
}

// Varint reads a signed varint.
func (r *HeadReader) Varint() int64 {
	v := r.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Count reads the length of a list. It fails if fewer bytes remain than the list has elements.
func (r *HeadReader) Count() int {
	n := r.Uvarint()
	if n > uint64(len(r.buf)-r.offset) {
		r.sawMalformedInput = true
		return 0
	}
	return int(n)
}

// Take reads n bytes, without copying them.
func (r *HeadReader) Take(n int) []byte {
	if n > len(r.buf)-r.offset {
		r.sawMalformedInput = true
		return make([]byte, n)
	}
	r.offset += n
	return r.buf[r.offset-n : r.offset]
}

// Uint64 reads 8 little-endian bytes.
func (r *HeadReader) Uint64() uint64 { return binary.LittleEndian.Uint64(r.Take(8)) }

// Bytes reads a byte slice, without copying it.
func (r *HeadReader) Bytes() []byte { return r.Take(r.Count()) }

// String reads a string. If the string equals previous, it returns previous and does not allocate.
func (r *HeadReader) String(previous string) string {
	if b := r.Bytes(); string(b) != previous {
		return string(b)
	}
	return previous
}

// Done reports whether the whole input was read without failure.
func (r *HeadReader) Done() bool { return !r.sawMalformedInput && r.offset == len(r.buf) }

// Failed reports whether a read has met malformed input.
func (r *HeadReader) Failed() bool { return r.sawMalformedInput }

// Rest returns the unread bytes, without consuming them.
func (r *HeadReader) Rest() []byte { return r.buf[r.offset:] }
