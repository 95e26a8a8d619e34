package submitcmd

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

// A pipe that ends soon is buffered completely. The rest of a long or slow pipe is read afterwards.
func TestPipeBuffering(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	tests := []struct {
		name      string
		in        func() (io.Reader, func())
		held, all int64
		whole     bool
	}{
		{"short", func() (io.Reader, func()) { return strings.NewReader("abc"), func() {} }, 3, 3, true},
		{"long", func() (io.Reader, func()) { return io.LimitReader(endlessReader{}, maxPipeBufferBytes+1000), func() {} }, maxPipeBufferBytes, maxPipeBufferBytes + 1000, false},
		{"lasting", func() (io.Reader, func()) {
			r, w := io.Pipe()
			go func() { _, _ = w.Write([]byte("abc")) }()
			return r, func() {
				_, _ = w.Write([]byte("de"))
				_ = w.Close()
			}
		}, 3, 5, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in, later := tt.in()
				p := newPipeReader(in)
				defer p.close()
				held, whole, err := p.buffer()
				if int64(len(held)) != tt.held || whole != tt.whole || err != nil {
					t.Fatalf("held %d bytes, all: %t, error %v", len(held), whole, err)
				}
				if whole {
					return
				}
				go later()
				if n, err := io.Copy(io.Discard, p); n != tt.all-tt.held || err != nil {
					t.Errorf("read on %d bytes, error %v", n, err)
				}
			})
		})
	}
}

type endlessReader struct{}

func (endlessReader) Read(p []byte) (int, error) { return len(p), nil }
