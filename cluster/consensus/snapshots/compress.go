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
	// rawFramesAfterPoorCompression is how many frames are stored uncompressed after a frame that compressed
	// poorly. Payloads make up most of a large state, and images or compressed or encrypted
	// payloads take as long to compress as everything else.
	rawFramesAfterPoorCompression = 15
)

// maxCompressedPercent is the percentage of its length to which a frame must shrink for compression to
// be worthwhile.
type maxCompressedPercent int

const (
	// transferMaxCompressedPercent applies to snapshots that are sent over a network or kept for a
	// long time. Compressing them is worthwhile if a frame shrinks to 75% of its size.
	transferMaxCompressedPercent maxCompressedPercent = 75
	// localMaxCompressedPercent applies to the snapshots that a master writes for itself.
	// Compressing them is worthwhile only if a frame shrinks to half its size, because a busy
	// master writes one every few seconds, and few of them are ever sent.
	localMaxCompressedPercent maxCompressedPercent = 50
)

// compressor is a writer that emits zstd frames (RFC 8878), which every version of Taskraft and of
// zstd can read.
type compressor struct {
	w             io.Writer
	z             *zstd.Encoder
	maxRatio      maxCompressedPercent
	in            []byte // the input of the current frame
	out           []byte
	rawFramesLeft int // the number of further frames to store uncompressed
}

// newCompressor returns a compressor that uses a single goroutine. Call Flush after the last write.
func newCompressor(w io.Writer, maxRatio maxCompressedPercent) (*compressor, error) {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(frameBytes))
	return &compressor{w: w, z: z, maxRatio: maxRatio}, err
}

func (c *compressor) Write(b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		more := min(len(b)-n, frameBytes-len(c.in))
		if len(c.in)+more > frameBytes/4 { // a small state does not need a buffer for a whole frame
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

// Flush writes the buffered input as a frame.
func (c *compressor) Flush() error {
	if len(c.in) == 0 {
		return nil
	}
	if c.rawFramesLeft > 0 {
		c.rawFramesLeft--
		c.out = appendRawFrame(c.out[:0], c.in)
	} else {
		c.out = c.z.EncodeAll(c.in, slices.Grow(c.out[:0], len(c.in)/2))
		if len(c.out) > len(c.in)*int(c.maxRatio)/100 {
			c.rawFramesLeft = rawFramesAfterPoorCompression
		}
	}
	c.in = c.in[:0]
	_, err := c.w.Write(c.out)
	return err
}

// compressTo calls write with a writer that compresses to w.
func compressTo(w io.Writer, maxRatio maxCompressedPercent, write func(io.Writer) error) error {
	c, err := newCompressor(w, maxRatio)
	if err != nil {
		return err
	}
	if err := write(c); err != nil {
		return err
	}
	return c.Flush()
}

// decompress returns a reader of the decompressed data. Call closeReader after reading.
func decompress(r io.Reader) (plain io.Reader, closeReader func(), err error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(1<<30))
	if err != nil {
		return nil, nil, err
	}
	return bufio.NewReaderSize(z, 256<<10), z.Close, nil
}

// appendRawFrame appends a zstd frame that stores b in uncompressed blocks.
func appendRawFrame(dst, b []byte) []byte {
	const (
		magic = 0xfd2fb528
		// window encodes a zstd window size of 128 KiB, the smallest that allows blocks of
		// maxBlockBytes.
		window        = 7 << 3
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
		b = b[n:]
		if last == 1 {
			return dst
		}
	}
}
