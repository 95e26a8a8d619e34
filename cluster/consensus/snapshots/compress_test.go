package snapshots

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// The compressor must be deterministic, because the receiver of a snapshot is told the size that an
// earlier pass has counted.
func TestCompressorIsDeterministic(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	var in []byte
	for len(in) < 30*frameBytes {
		if rng.IntN(20) == 0 {
			for range 2 * frameBytes {
				in = append(in, byte(rng.Uint32()))
			}
		}
		for range frameBytes / 8 {
			in = fmt.Appendf(in, "task %d, ", rng.IntN(1000))
		}
	}
	var first, second bytes.Buffer
	for _, out := range []*bytes.Buffer{&first, &second} {
		if err := compressTo(out, transferMaxCompressedPercent, func(w io.Writer) error {
			_, err := w.Write(in)
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	if n := first.Len(); n > len(in)*9/10 || !bytes.Equal(first.Bytes(), second.Bytes()) {
		t.Errorf("%d bytes became %d, and then %d others", len(in), n, second.Len())
	}
}

// Incompressible data is stored uncompressed, compression resumes soon afterwards, and a standard
// zstd reader reads both.
func TestCompressor(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	rng := rand.NewChaCha8([32]byte{1})
	noise := func(n int) []byte {
		b := make([]byte, n)
		_, _ = rng.Read(b)
		return b
	}
	text := func(n int) []byte { return bytes.Repeat([]byte("seventeen bytes, "), n/17) }
	for name, tt := range map[string]struct {
		in          []byte
		least, most int
	}{
		"nothing":          {nil, 0, 0},
		"a byte":           {[]byte("x"), 1, 20},
		"text":             {text(5 * frameBytes), 1, frameBytes / 100},
		"one frame":        {noise(frameBytes), frameBytes, frameBytes + 100},
		"noise":            {noise(20*frameBytes + 7), 20 * frameBytes, 20*frameBytes + 2000},
		"noise, then text": {append(noise(frameBytes), text(40*frameBytes)...), (1 + rawFramesAfterPoorCompression) * frameBytes, (2 + rawFramesAfterPoorCompression) * frameBytes},
	} {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			c, err := newCompressor(&out, transferMaxCompressedPercent)
			if err != nil {
				t.Fatal(err)
			}
			for b := tt.in; len(b) > 0; {
				n := min(len(b), 1+int(rng.Uint64()%(300<<10)))
				if wrote, err := c.Write(b[:n]); wrote != n || err != nil {
					t.Fatalf("%d of %d bytes written: %v", wrote, n, err)
				}
				b = b[n:]
			}
			if err := c.Flush(); err != nil {
				t.Fatal(err)
			}
			if n := out.Len(); n < tt.least || n > tt.most {
				t.Errorf("%d bytes became %d, want %d to %d", len(tt.in), n, tt.least, tt.most)
			}
			z, err := zstd.NewReader(&out)
			if err != nil {
				t.Fatal(err)
			}
			defer z.Close()
			if got, err := io.ReadAll(z); err != nil || !bytes.Equal(got, tt.in) {
				t.Errorf("%d bytes are read back, %v, want the %d written", len(got), err, len(tt.in))
			}
		})
	}
}
