package protofast

import (
	"encoding/binary"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Reader iterates over the fields of an encoded message. It stops and fails at anything that it
// leaves to protobuf, such as groups, fixed 32-bit numbers, duplicate fields and unexpected wire
// types.
type Reader struct {
	Num protowire.Number // number of the current field

	buf        []byte
	bodyStart  int // offset of the current field's body
	fieldEnd   int // offset just past the current field
	typ        protowire.Type
	value      uint64    // the current field's value, if it is numeric
	seenFields [2]uint64 // bit set of the field numbers read so far, all below 128
	failed     bool
}

// Read returns a Reader for the encoded message b.
func Read(b []byte) Reader { return Reader{buf: b} }

// Next advances to the next field. It returns false at the end of the message, and after a failure.
func (r *Reader) Next() bool {
	b, offset := r.buf, r.fieldEnd
	if offset >= len(b) || r.failed {
		return false
	}
	tag, offset := varint(b, offset)
	num := tag >> 3
	seen, bit := &r.seenFields[num/64%2], uint64(1)<<(num%64)
	if num == 0 || num >= 128 || *seen&bit != 0 {
		r.failed = true
		return false
	}
	*seen |= bit
	r.Num, r.typ = protowire.Number(num), protowire.Type(tag&7)
	switch {
	case r.typ == protowire.VarintType:
		r.value, offset = varint(b, offset)
	case r.typ == protowire.BytesType:
		var size uint64
		size, r.bodyStart = varint(b, offset)
		offset = r.bodyStart + int(min(size, uint64(len(b))))
	case r.typ == protowire.Fixed64Type && offset+8 <= len(b):
		r.value, offset = binary.LittleEndian.Uint64(b[offset:]), offset+8
	default:
		offset = len(b) + 1
	}
	r.fieldEnd, r.failed = offset, offset > len(b)
	return !r.failed
}

// varint decodes the varint at offset, and returns it with the offset of its end. If the varint is
// invalid, it returns 0 and an offset beyond the end of b. Unlike protowire.ConsumeVarint, it is
// small enough to be inlined.
func varint(b []byte, offset int) (v uint64, end int) {
	for shift := uint(0); uint(offset) < uint(len(b)); shift += 7 {
		c := uint64(b[offset])
		offset++
		if shift == 63 && c > 1 {
			break
		}
		v |= c & 0x7f << (shift & 63)
		if c < 0x80 {
			return v, offset
		}
	}
	return 0, len(b) + 1
}

// OK reports whether the reader has not failed.
func (r *Reader) OK() bool { return !r.failed }

// Fail marks the reader as failed, so that the whole message is left to protobuf.
func (r *Reader) Fail() { r.failed = true }

// Again allows the current field to occur again, as a repeated field does. ok tells whether the
// caller has decoded this occurrence successfully. If it is false, the reader fails.
func (r *Reader) Again(ok bool) {
	r.seenFields[r.Num/64] &^= 1 << (r.Num % 64)
	r.failed = r.failed || !ok
}

// Number returns the value of the current field, which must be a varint.
func (r *Reader) Number() uint64 {
	r.failed = r.failed || r.typ != protowire.VarintType
	return r.value
}

// Fixed returns the value of the current field, which must be a fixed 64-bit number.
func (r *Reader) Fixed() uint64 {
	r.failed = r.failed || r.typ != protowire.Fixed64Type
	return r.value
}

// Text returns the current field as a string, and fails if it is not UTF-8. If the string equals
// last, it returns last to save an allocation. last must be valid UTF-8.
func (r *Reader) Text(last string) string {
	b := r.Body()
	switch {
	case string(b) == last:
		return last
	case !utf8.Valid(b):
		r.failed = true
		return ""
	}
	return string(b)
}

// Body returns the bytes of the current field, usually a nested message, without copying them.
func (r *Reader) Body() []byte {
	r.failed = r.failed || r.typ != protowire.BytesType
	if r.failed {
		return nil
	}
	return r.buf[r.bodyStart:r.fieldEnd]
}

// Blob returns a copy of the current field's bytes, so that the result does not keep the whole
// message in memory. An empty field, which encoders omit, makes the reader fail.
func (r *Reader) Blob() []byte {
	b := r.Body()
	if len(b) == 0 {
		r.failed = true
		return nil
	}
	clone := make([]byte, len(b)) // the compiler skips zeroing when a copy follows
	copy(clone, b)
	return clone
}

// Count returns the number of fields numbered want in the message b, up to the first malformed
// field. only is true if b has no other fields, and all its fields are length-delimited.
func Count(b []byte, want protowire.Number) (n int, only bool) {
	only = true
	for len(b) > 0 {
		num := protowire.Number(b[0] >> 3)
		typ := protowire.Type(b[0] & 7)
		size := 0
		if body, from := varint(b, 1); b[0] < 0x80 && num > 0 && typ == protowire.BytesType && from <= len(b) && body <= uint64(len(b)-from) {
			size = from + int(body)
		} else {
			num, typ, size = protowire.ConsumeField(b)
		}
		if size < 0 {
			return n, false
		}
		if num == want {
			n++
		}
		only = only && num == want && typ == protowire.BytesType
		b = b[size:]
	}
	return n, only
}

// Run returns the number of consecutive length-delimited fields with the current field's number,
// including the current field. Encoders write the items of a list together, so this is normally the
// length of the list.
func (r *Reader) Run() int {
	b, want := r.buf, uint64(r.Num)<<3|uint64(protowire.BytesType)
	for n, offset := 1, r.fieldEnd; ; n++ {
		tag, from := varint(b, offset)
		if tag != want {
			return n
		}
		size, from := varint(b, from)
		offset = from + int(min(size, uint64(len(b))))
	}
}

// Item returns the body of the first field of b, and the bytes after that field. b must have been
// validated by Count.
func Item(b []byte) (body, rest []byte) {
	_, offset := varint(b, 0)
	size, offset := varint(b, offset)
	return b[offset:][:size], b[offset:][size:]
}
