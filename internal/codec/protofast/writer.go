package protofast

import (
	"encoding/binary"
	"errors"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Writer appends fields to Buf. If they are appended in ascending order of their numbers, the
// result equals that of protobuf's deterministic encoder.
type Writer struct {
	Buf []byte
	Err error // non-nil once any write has failed
}

var errNotUTF8 = errors.New("a string is not UTF-8")

// Number appends a varint unless it is 0.
func (w *Writer) Number(num protowire.Number, v uint64) {
	if v != 0 {
		w.Present(num, v)
	}
}

// Present appends a varint even if it is 0, for fields in which 0 differs from unset.
func (w *Writer) Present(num protowire.Number, v uint64) {
	w.Buf = binary.AppendUvarint(appendTag(w.Buf, num, protowire.VarintType), v)
}

// appendTag is like protowire.AppendTag, but small enough to be inlined.
func appendTag(b []byte, num protowire.Number, typ protowire.Type) []byte {
	return binary.AppendUvarint(b, uint64(num)<<3|uint64(typ))
}

// Bool appends a boolean unless it is false.
func (w *Writer) Bool(num protowire.Number, set bool) {
	if set {
		w.Present(num, 1)
	}
}

// Fixed appends a fixed 64-bit number unless it is 0.
func (w *Writer) Fixed(num protowire.Number, v uint64) {
	if v != 0 {
		w.Buf = binary.LittleEndian.AppendUint64(appendTag(w.Buf, num, protowire.Fixed64Type), v)
	}
}

// Text appends a string unless it is empty. It sets Err if the string is not UTF-8.
func (w *Writer) Text(num protowire.Number, s string) {
	if s != "" {
		w.text(num, s)
	}
}

// text appends a string, even if it is empty. It is separate from Text so that the compiler can
// inline Text, and an empty string then costs no function call.
func (w *Writer) text(num protowire.Number, s string) {
	if !utf8.ValidString(s) && w.Err == nil {
		w.Err = errNotUTF8
	}
	w.Buf = append(binary.AppendUvarint(appendTag(w.Buf, num, protowire.BytesType), uint64(len(s))), s...)
}

// Blob appends bytes unless they are empty.
func (w *Writer) Blob(num protowire.Number, b []byte) {
	if len(b) > 0 {
		w.Buf = append(binary.AppendUvarint(appendTag(w.Buf, num, protowire.BytesType), uint64(len(b))), b...)
	}
}

// reservedLengthBytes is the space that Begin reserves for a length prefix. It fits messages of 128
// to 16,383 bytes exactly, and Close moves the body for other sizes.
const reservedLengthBytes = 2

// Open starts a nested message in field num. Append the message's fields, and then pass start to
// Close.
func (w *Writer) Open(num protowire.Number) (start int) {
	w.Buf = appendTag(w.Buf, num, protowire.BytesType)
	return w.Begin()
}

// Begin is like Open, but writes no tag, so the message has only a length prefix.
func (w *Writer) Begin() (start int) {
	w.Buf = append(w.Buf, 0, 0) // reserve reservedLengthBytes for the length prefix
	return len(w.Buf)
}

// Close finishes the message whose body begins at start, by filling in its length prefix.
func (w *Writer) Close(start int) {
	switch size := len(w.Buf) - start; {
	case size < 1<<7:
		w.Buf[start-2] = byte(size)
		copy(w.Buf[start-1:], w.Buf[start:])
		w.Buf = w.Buf[:len(w.Buf)-1]
	case size < 1<<14:
		w.Buf[start-2], w.Buf[start-1] = byte(size)|0x80, byte(size>>7)
	default:
		var length [binary.MaxVarintLen64]byte
		width := binary.PutUvarint(length[:], uint64(size))
		w.Buf = slices.Replace(w.Buf, start-reservedLengthBytes, start, length[:width]...)
	}
}

// Message appends the fields of m, using protobuf's encoder.
func (w *Writer) Message(m proto.Message) {
	b, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(w.Buf, m)
	if err != nil {
		w.Err = errors.Join(w.Err, err)
		return
	}
	w.Buf = b
}

// HasUnknown reports whether m has fields that this version does not know. Only protobuf's encoder
// can write those.
func HasUnknown(m proto.Message) bool { return len(m.ProtoReflect().GetUnknown()) > 0 }
