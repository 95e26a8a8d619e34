package protofast

import (
	"encoding/binary"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Reader walks the fields of a message. It stops, and is bad, at what is left to
// protobuf: groups, 32-bit numbers, a field twice, a field of another type.
type Reader struct {
	Num protowire.Number // of the present field

	buf       []byte
	bodyStart int // where the present field's bytes begin
	fieldEnd  int // and where the field ends
	typ       protowire.Type
	value     uint64    // of a number
	seen      [2]uint64 // bit set of numbers below 128
	failed    bool
}

// Read returns a Reader of the message with these bytes.
func Read(b []byte) Reader { return Reader{buf: b} }

// Next goes to the next field, if there is one.
func (r *Reader) Next() bool {
	b, offset := r.buf, r.fieldEnd
	if offset >= len(b) || r.failed {
		return false
	}
	tag, offset := varint(b, offset)
	num := tag >> 3
	seen, bit := &r.seen[num/64%2], uint64(1)<<(num%64)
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

// varint returns the number at an offset and where it ends; if there is none, 0 and an offset beyond
// the end of b. Unlike protowire.ConsumeVarint it is small enough to be inlined.
func varint(b []byte, offset int) (v uint64, end int) {
	for shift := uint(0); uint(offset) < uint(len(b)); shift += 7 {
		c := uint64(b[offset])
		if offset++; shift == 63 && c > 1 {
			break
		}
		if v |= c & 0x7f << (shift & 63); c < 0x80 {
			return v, offset
		}
	}
	return 0, len(b) + 1
}

// OK reports whether all fields were read.
func (r *Reader) OK() bool { return !r.failed }

// Fail leaves the present field, and with it the message, to protobuf.
func (r *Reader) Fail() { r.failed = true }

// Again allows the present field to come once more, if it was read well.
func (r *Reader) Again(ok bool) {
	r.seen[r.Num/64] &^= 1 << (r.Num % 64)
	r.failed = r.failed || !ok
}

// Number returns the present field, a varint.
func (r *Reader) Number() uint64 {
	r.failed = r.failed || r.typ != protowire.VarintType
	return r.value
}

// Fixed returns the present field of 8 bytes.
func (r *Reader) Fixed() uint64 {
	r.failed = r.failed || r.typ != protowire.Fixed64Type
	return r.value
}

// Text returns the present field as a string, last's when it is the same; last must be UTF-8.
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

// Body returns the bytes of the present field, a message as a rule, where they are.
func (r *Reader) Body() []byte {
	r.failed = r.failed || r.typ != protowire.BytesType
	if r.failed {
		return nil
	}
	return r.buf[r.bodyStart:r.fieldEnd]
}

// Blob returns a copy of the present field's bytes: the whole message must not stay in
// memory for one of them. Empty ones, which encoders leave out, are left to protobuf.
func (r *Reader) Blob() []byte {
	b := r.Body()
	if len(b) == 0 {
		r.failed = true
		return nil
	}
	clone := make([]byte, len(b)) // which the compiler does not clear before a copy
	copy(clone, b)
	return clone
}

// Count returns how many fields of that number the message b has, as far as it can be
// read, and whether it has no others and all are made of bytes.
func Count(b []byte, want protowire.Number) (n int, only bool) {
	only = true
	for len(b) > 0 {
		num, typ, size := protowire.Number(b[0]>>3), protowire.Type(b[0]&7), 0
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

// Run returns how many fields like the present one, which is made of bytes, follow each other from it on. Encoders
// write the items of a list together.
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

// Item returns the body of the first field of b, which Count has seen, and the rest.
func Item(b []byte) (body, rest []byte) {
	_, offset := varint(b, 0)
	size, offset := varint(b, offset)
	return b[offset:][:size], b[offset:][size:]
}
