package snapshots

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
)

const (
	// frameBytes is how much of a snapshot is compressed at a time.
	frameBytes = 1 << 20
	// rawFramesAfterMiss is how many frames follow as they are one that was not worth compressing: payloads are most
	// of a large table, and those that are images, compressed or encrypted take as long to compress as all else.
	rawFramesAfterMiss = 15
)

// maxRatioPercent is to how many percent of its length a frame must shrink to be worth compressing.
type maxRatioPercent int

const (
	// transferMaxRatio is for what is made to cross a network, or to be kept for long.
	transferMaxRatio maxRatioPercent = 75
	// localMaxRatio is for a master's own snapshots, of which a busy one writes one every few seconds. Few of
	// them are ever sent.
	localMaxRatio maxRatioPercent = 50
)

// compressor writes what it is given as zstd frames (RFC 8878), which any version of
// this program and of zstd reads.
type compressor struct {
	w             io.Writer
	z             *zstd.Encoder
	maxRatio      maxRatioPercent
	in            []byte // the frame that is being filled
	out           []byte
	rawFramesLeft int // so many frames more
}

// newCompressor returns one of a single goroutine. Flush ends what was written.
func newCompressor(w io.Writer, maxRatio maxRatioPercent) (*compressor, error) {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(frameBytes))
	return &compressor{w: w, z: z, maxRatio: maxRatio}, err
}

func (c *compressor) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		more := min(len(b)-n, frameBytes-len(c.in))
		if len(c.in)+more > frameBytes/4 { // a small table needs no buffer for a whole frame
			c.in = slices.Grow(c.in, frameBytes-len(c.in))
		}
		c.in = append(c.in, b[n:n+more]...)
		n += more
		if len(c.in) == frameBytes {
			err = c.Flush()
		}
	}
	return n, err
}

// Flush writes what is left.
func (c *compressor) Flush() error {
	if len(c.in) == 0 {
		return nil
	}
	if c.rawFramesLeft > 0 {
		c.rawFramesLeft--
		c.out = appendRawFrame(c.out[:0], c.in)
	} else {
		c.out = c.z.EncodeAll(c.in, c.out[:0])
		if len(c.out) > len(c.in)*int(c.maxRatio)/100 {
			c.rawFramesLeft = rawFramesAfterMiss
		}
	}
	c.in = c.in[:0]
	_, err := c.w.Write(c.out)
	return err
}

// compressTo compresses what write writes.
func compressTo(w io.Writer, maxRatio maxRatioPercent, write func(io.Writer) error) error {
	c, err := newCompressor(w, maxRatio)
	if err != nil {
		return err
	}
	if err := write(c); err != nil {
		return err
	}
	return c.Flush()
}

// decompress returns what was compressed. Call end when it is read.
func decompress(r io.Reader) (plain io.Reader, closeReader func(), err error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(1<<30))
	if err != nil {
		return nil, nil, err
	}
	return bufio.NewReaderSize(z, 256<<10), z.Close, nil
}

// appendRawFrame appends a frame whose blocks are what they hold.
func appendRawFrame(dst, b []byte) []byte {
	const (
		magic         = 0xfd2fb528
		window        = 7 << 3 // 128 KiB: the least that allows blocks of that size
		maxBlockBytes = 128 << 10
	)
	dst = append(binary.LittleEndian.AppendUint32(dst, magic), 0, window)
	for {
		n := min(len(b), maxBlockBytes)
		last := uint32(0)
		if n == len(b) {
			last = 1
		}
		head := last | uint32(n)<<3
		dst = append(dst, byte(head), byte(head>>8), byte(head>>16))
		dst = append(dst, b[:n]...)
		if b = b[n:]; last == 1 {
			return dst
		}
	}
}
