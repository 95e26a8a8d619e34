package segment

import (
	"fmt"

	"github.com/klauspost/compress/zstd"
)

// Codec compresses and decompresses the bodies of blocks. The zero value is ready, and allocates its
// tables at the first use. It is for one goroutine at a time.
type Codec struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
}

// Compress appends raw to b as one zstd frame (RFC 8878), without a checksum: the block has one.
func (c *Codec) Compress(b, raw []byte) []byte {
	if c.encoder == nil { // the options are valid constants
		c.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(256<<10), zstd.WithEncoderCRC(false))
	}
	return c.encoder.EncodeAll(raw, b)
}

// Decompress appends the contents of a frame to b. They may have up to MaxBodyBytes bytes.
func (c *Codec) Decompress(b, frame []byte) ([]byte, error) {
	if c.decoder == nil { // the options are valid constants
		c.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxBodyBytes))
	}
	b, err := c.decoder.DecodeAll(frame, b)
	if err != nil {
		return b, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return b, nil
}
