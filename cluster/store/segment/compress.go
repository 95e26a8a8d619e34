package segment

import (
	"fmt"

	"github.com/klauspost/compress/zstd"
)

// Codec compresses and decompresses the bodies of blocks. The zero value is ready to use, and
// allocates its tables on first use. It is not safe for concurrent use.
type Codec struct {
	encoder *zstd.Encoder
	decoder *zstd.Decoder
}

// Compress appends raw to b as one zstd frame (RFC 8878). The frame has no checksum, because the
// block has its own.
func (c *Codec) Compress(b, raw []byte) []byte {
	if c.encoder == nil { // cannot fail: the options are valid constants
		c.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(256<<10), zstd.WithEncoderCRC(false))
	}
	return c.encoder.EncodeAll(raw, b)
}

// Decompress appends the contents of a frame to b. They may be at most MaxBodyBytes long.
func (c *Codec) Decompress(b, frame []byte) ([]byte, error) {
	if c.decoder == nil { // cannot fail: the options are valid constants
		c.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxBodyBytes))
	}
	b, err := c.decoder.DecodeAll(frame, b)
	if err != nil {
		return b, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return b, nil
}
