package index

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"slices"
)

// The containers can be written to disk, so that a restart need not rebuild them. The stream is a
// sequence of frames. A frame has 4 bytes of length, 4 bytes of CRC32C, and a number of complete
// values. A Decoder verifies a frame before it uses any of its values.

const (
	targetFrameBytes = 64 << 10 // a frame is flushed once it reaches this size
	frameHeaderBytes = 8
	maxFrameBytes    = 1 << 20 // far above the size of any valid frame
)

var (
	castagnoli      = crc32.MakeTable(crc32.Castagnoli)
	errCorruptFrame = errors.New("wrong length or checksum")
)

// Encoder writes values to a stream. It stops writing at the first error, which Flush returns.
type Encoder struct {
	w     io.Writer
	frame []byte
	err   error
}

// NewEncoder returns an Encoder that writes to w.
func NewEncoder(w io.Writer) *Encoder {
	return &Encoder{w: w, frame: make([]byte, frameHeaderBytes, 2*targetFrameBytes)}
}

// Uvarint writes an unsigned number.
func (e *Encoder) Uvarint(v uint64) { e.updateFrame(binary.AppendUvarint(e.frame, v)) }

// Varint writes a signed number.
func (e *Encoder) Varint(v int64) { e.updateFrame(binary.AppendVarint(e.frame, v)) }

// Len writes the length of a list; see Decoder.Items.
func (e *Encoder) Len(n int) { e.Uvarint(uint64(n)) }

// Bool writes a boolean.
func (e *Encoder) Bool(v bool) {
	if v {
		e.Uvarint(1)
	} else {
		e.Uvarint(0)
	}
}

// Text writes a short string.
func (e *Encoder) Text(s string) {
	e.updateFrame(append(binary.AppendUvarint(e.frame, uint64(len(s))), s...))
}

func (e *Encoder) uint16(v uint16) { e.updateFrame(binary.LittleEndian.AppendUint16(e.frame, v)) }
func (e *Encoder) uint32(v uint32) { e.updateFrame(binary.LittleEndian.AppendUint32(e.frame, v)) }
func (e *Encoder) uint64(v uint64) { e.updateFrame(binary.LittleEndian.AppendUint64(e.frame, v)) }

// updateFrame sets the encoder's buffer to frame, which is the previous buffer with one more value
// appended. It flushes the buffer if it is full.
func (e *Encoder) updateFrame(frame []byte) {
	e.frame = frame
	if len(frame) >= targetFrameBytes {
		_ = e.Flush() // the caller's final Flush returns the same error
	}
}

// Flush writes the buffered values as one frame, and returns the Encoder's first error.
func (e *Encoder) Flush() error {
	if values := e.frame[frameHeaderBytes:]; len(values) > 0 && e.err == nil {
		binary.LittleEndian.PutUint32(e.frame, uint32(len(values)))
		binary.LittleEndian.PutUint32(e.frame[4:], crc32.Checksum(values, castagnoli))
		_, e.err = e.w.Write(e.frame)
	}
	e.frame = e.frame[:frameHeaderBytes]
	return e.err
}

// Decoder reads the values that an Encoder has written. After an error it returns zero values.
type Decoder struct {
	r      io.Reader
	frame  []byte
	offset int // read position in frame
	err    error
}

// NewDecoder returns a Decoder that reads from r.
func NewDecoder(r io.Reader) *Decoder { return &Decoder{r: r} }

// Err returns the first error.
func (d *Decoder) Err() error { return d.err }

// Uvarint reads an unsigned number.
func (d *Decoder) Uvarint() uint64 {
	v, n := binary.Uvarint(d.unreadFrameBytes())
	if n <= 0 {
		d.fail(errCorruptFrame)
		return 0
	}
	d.offset += n
	return v
}

// Varint reads a signed number.
func (d *Decoder) Varint() int64 {
	v := d.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// Bool reads a boolean.
func (d *Decoder) Bool() bool { return d.Uvarint() != 0 }

// Text reads a string.
func (d *Decoder) Text() string {
	n := d.Uvarint()
	if n == 0 {
		return ""
	}
	return string(d.readBytes(int(min(n, maxFrameBytes))))
}

// Items reads the length of a list, and yields once for each element, or until an error.
func (d *Decoder) Items() iter.Seq[int] {
	return func(yield func(int) bool) {
		n := d.Uvarint()
		for i := 0; uint64(i) < n && d.err == nil; i++ {
			if !yield(i) {
				return
			}
		}
	}
}

func (d *Decoder) uint16() uint16 { return binary.LittleEndian.Uint16(d.readBytes(2)) }
func (d *Decoder) uint32() uint32 { return binary.LittleEndian.Uint32(d.readBytes(4)) }
func (d *Decoder) uint64() uint64 { return binary.LittleEndian.Uint64(d.readBytes(8)) }

func (d *Decoder) readBytes(n int) []byte {
	rest := d.unreadFrameBytes()
	if len(rest) < n {
		d.fail(errCorruptFrame)
		return make([]byte, n)
	}
	d.offset += n
	return rest[:n]
}

// unreadFrameBytes returns the unread part of the current frame, and reads the next frame if necessary. The
// result is empty only after an error.
func (d *Decoder) unreadFrameBytes() []byte {
	if d.offset == len(d.frame) && d.err == nil {
		if err := d.readFrame(); err != nil {
			d.fail(err)
		}
	}
	return d.frame[d.offset:]
}

func (d *Decoder) readFrame() error {
	var header [frameHeaderBytes]byte
	if _, err := io.ReadFull(d.r, header[:]); err != nil {
		return err
	}
	size := int(binary.LittleEndian.Uint32(header[:]))
	if size == 0 || size > maxFrameBytes {
		return errCorruptFrame
	}
	d.frame = slices.Grow(d.frame[:0], size)[:size]
	d.offset = 0
	if _, err := io.ReadFull(d.r, d.frame); err != nil {
		return err
	}
	if crc32.Checksum(d.frame, castagnoli) != binary.LittleEndian.Uint32(header[4:]) {
		return errCorruptFrame
	}
	return nil
}

func (d *Decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
	d.offset = len(d.frame)
}
