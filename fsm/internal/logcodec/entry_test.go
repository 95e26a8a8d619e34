package logcodec

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

func newTestEntry(c *fsmpb.Command) *Entry {
	return &Entry{Header{Level: 1, Term: 1, Now: 1}, []*fsmpb.Command{c}}
}

// TestDecodeRejectsInvalidEntries lists the entries at which a master must stop instead of applying
// them partly.
func TestDecodeRejectsInvalidEntries(t *testing.T) {
	good, err := EncodeEntry(nil, newTestEntry(assignCmd(1, 1)))
	if err != nil {
		t.Fatal(err)
	}
	with := func(change func(b []byte) []byte) []byte { return change(bytes.Clone(good)) }
	body := func(raw ...byte) []byte { return append(bytes.Clone(good[:headerSize]), raw...) }
	cases := []struct {
		name string
		b    []byte
		want error
	}{
		{"nothing", nil, base.ErrCorrupt},
		{"format 0", with(func(b []byte) []byte { b[0] = 0; return b }), base.ErrCorrupt},
		{"format 2", with(func(b []byte) []byte { b[0] = 2; return b }), base.ErrNewer},
		{"format 2, one byte", []byte{2}, base.ErrNewer},
		{"short header", good[:headerSize-1], base.ErrCorrupt},
		{"level 0", with(func(b []byte) []byte { b[2] = 0; return b }), base.ErrCorrupt},
		{"the next level", with(func(b []byte) []byte { b[2] = Level + 1; return b }), base.ErrNewer},
		{"no now", with(func(b []byte) []byte { clear(b[11:headerSize]); return b }), base.ErrCorrupt},
		{"now before 1970", with(func(b []byte) []byte { b[11] = 0x80; return b }), base.ErrCorrupt},
		{"cut body", good[:len(good)-1], base.ErrCorrupt},
		{"not protobuf", body(0xff, 0xff, 0xff), base.ErrCorrupt},
		{"unknown field of the body", body(0x78, 1), base.ErrNewer},
		{"no kind", body(0x0a, 0), base.ErrCorrupt},
		{"unknown kind", body(0x0a, 3, 0xa2, 0x06, 0), base.ErrNewer},
		{"unknown setting", body(0x0a, 6, 0xe2, 0x01, 3, 0x22, 1, 99), base.ErrNewer},
		{"invalid UTF-8", body(0x0a, 3, 0x0a, 1, 0xff), base.ErrCorrupt},
		{"too long", append(bytes.Clone(good), make([]byte, base.MaxEntry)...), base.ErrCorrupt},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			if e, err := DecodeEntry(c.b); !errors.Is(err, c.want) || e != nil {
				t.Errorf("got %v, %v, want %v", e, err, c.want)
			}
		})
	}
}

// TestEncodeAppends checks that EncodeEntry preserves the contents of dst.
func TestEncodeAppends(t *testing.T) {
	b, err := EncodeEntry([]byte("head"), newTestEntry(assignCmd(1, 1)))
	if err != nil || !strings.HasPrefix(string(b), "head\x01\x00\x01") {
		t.Errorf("got %q, %v", b, err)
	}
}
