package protofast

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

func TestLengthPrefixIsMinimal(t *testing.T) {
	for _, n := range []int{0, 1, 124, 125, 126, 16_379, 16_380, 16_381, 1 << 21} {
		m := &descriptorpb.FileDescriptorProto{MessageType: []*descriptorpb.DescriptorProto{
			{Name: new(strings.Repeat("x", n))}, {Name: new("next")},
		}}
		want, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		w := Writer{Buf: []byte("before")}
		for _, x := range m.MessageType {
			start := w.Open(4)
			w.Message(x)
			w.Close(start)
		}
		if w.Err != nil || !bytes.Equal(w.Buf, append([]byte("before"), want...)) {
			t.Errorf("%d bytes: %.20x, want %.20x, %v", n, w.Buf, want, w.Err)
		}
	}
}

func TestWriterRejectsInvalidUTF8(t *testing.T) {
	var w Writer
	w.Text(1, "\xff")
	w.Text(2, "fine")
	if w.Err == nil {
		t.Error("wrote a string that is not UTF-8")
	}
}

// The reader fails on the input that it must leave to protobuf.
func TestReaderFailsOnUnsupportedInput(t *testing.T) {
	number := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 7)
	text := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), "seven")
	for name, b := range map[string][]byte{
		"a field twice":      append(bytes.Clone(number), number...),
		"32 bits":            protowire.AppendFixed32(protowire.AppendTag(nil, 1, protowire.Fixed32Type), 7),
		"a high number":      protowire.AppendVarint(protowire.AppendTag(nil, 128, protowire.VarintType), 7),
		"half a field":       number[:1],
		"bytes for a number": text,
		"no bytes":           protowire.AppendBytes(protowire.AppendTag(nil, 2, protowire.BytesType), nil),
		"not UTF-8":          protowire.AppendString(protowire.AppendTag(nil, 3, protowire.BytesType), "\xff"),
	} {
		r := Read(b)
		for r.Next() {
			switch r.Num {
			case 1:
				r.Number()
			case 2:
				r.Blob()
			case 3:
				r.Text("")
			}
		}
		if r.OK() {
			t.Errorf("%s was read", name)
		}
	}
	r := Read(append(bytes.Clone(number), number...))
	sum := uint64(0)
	for r.Next() {
		r.Again(true)
		sum += r.Number()
	}
	if !r.OK() || sum != 14 {
		t.Errorf("a repeated field has the sum %d, want 14", sum)
	}
}

func TestCount(t *testing.T) {
	item := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), "one")
	other := protowire.AppendVarint(protowire.AppendTag(nil, 2, protowire.VarintType), 7)
	for name, c := range map[string]struct {
		b    []byte
		n    int
		only bool
	}{
		"none":        {nil, 0, true},
		"two":         {append(bytes.Clone(item), item...), 2, true},
		"with others": {append(append(bytes.Clone(other), item...), other...), 1, false},
		"cut off":     {append(bytes.Clone(item), item[:3]...), 1, false},
	} {
		if n, only := Count(c.b, 1); n != c.n || only != c.only {
			t.Errorf("%s: %d, %t, want %d, %t", name, n, only, c.n, c.only)
		}
	}
}

// The reader finds the same values and field boundaries as protowire, even in overlong and
// truncated input.
func TestAgreesWithProtowire(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	some := []byte{0x80, 0xff, 0x8a, 0, 1, 2, 8, 9, 10, 0x7f}
	for range 100_000 {
		b := make([]byte, 1+rng.IntN(13))
		for i := range b {
			b[i] = some[rng.IntN(1+rng.IntN(len(some)))]
		}
		want, n := protowire.ConsumeVarint(b)
		if got, end := varint(b, 0); (n < 0 && end <= len(b)) || (n >= 0 && (got != want || end != n)) {
			t.Fatalf("%x begins with %d up to %d, want %d up to %d", b, got, end, want, n)
		}
		num, typ, n := protowire.ConsumeField(b)
		r := Read(b)
		if ok := r.Next(); ok != (n > 0 && num < 128 && typ <= protowire.BytesType) || (ok && (r.Num != num || r.fieldEnd != n)) {
			t.Fatalf("%x: field %d up to %d (%t), want %d up to %d", b, r.Num, r.fieldEnd, ok, num, n)
		}
		if count, _ := Count(b, num); count > 0 != (n > 0) {
			t.Fatalf("%x: %d fields are counted, the first has %d bytes", b, count, n)
		}
	}
}
