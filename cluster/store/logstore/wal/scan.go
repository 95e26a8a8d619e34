package wal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/taskraft/taskraft/cluster/mutant"
)

// frameReader reads the frames of a segment, up to the first invalid frame.
type frameReader struct {
	in     *bufio.Reader
	file   io.ReaderAt
	offset int64
	size   int64
	salt   uint32
	buf    []byte
}

// next returns the next frame, or false if it is not valid. The payload is valid until the next
// call.
func (r *frameReader) next() (frame, bool, error) {
	head, err := r.in.Peek(frameHeaderSize)
	if errors.Is(err, io.EOF) {
		return frame{}, false, nil
	}
	if err != nil {
		return frame{}, false, fmt.Errorf("read byte %d: %w", r.offset, err)
	}
	n, ok := parseFrameHeader(head, r.salt, r.offset, r.size)
	if !ok {
		return frame{}, false, nil
	}
	total := int(frameSize(n))
	if cap(r.buf) < total {
		r.buf = make([]byte, total)
	}
	b := r.buf[:total]
	if _, err := io.ReadFull(r.in, b); err != nil {
		return frame{}, false, fmt.Errorf("read byte %d: %w", r.offset, err)
	}
	if !isValidFrame(b, n) {
		return frame{}, false, nil
	}
	fr := frame{offset: r.offset, kind: binary.LittleEndian.Uint32(b[4:]), payload: b[frameHeaderSize : frameHeaderSize+n]}
	r.offset += int64(total)
	return fr, true, nil
}

// parseFrameHeader returns the payload length in the frame header at the start of b. It returns
// false if b cannot be the header of a frame at this offset.
func parseFrameHeader(b []byte, salt uint32, offset, size int64) (int, bool) {
	n := int64(binary.LittleEndian.Uint32(b))
	kind := binary.LittleEndian.Uint32(b[4:])
	if kind == 0 || kind > lastKind || binary.LittleEndian.Uint32(b[8:]) != frameTag(salt, offset) || frameSize(int(n)) > size-offset {
		return 0, false
	}
	return int(n), true
}

// isValidFrame checks the padding and CRC of a complete frame with n bytes of payload.
func isValidFrame(b []byte, n int) bool {
	for _, c := range b[frameHeaderSize+n:] {
		if c != 0 {
			return false
		}
	}
	return binary.LittleEndian.Uint32(b[12:]) == frameCRC(b[:12], b[frameHeaderSize:frameHeaderSize+n]) || mutant.On("M21")
}

// zeroPage lets the scanner skip the zeros that fill most of a new segment. No frame can start in
// zeros, because a frame's first 8 bytes include its nonzero kind.
var zeroPage [4 << 10]byte

// tailScanner searches the bytes after a segment's last valid frame.
type tailScanner struct {
	file  io.ReaderAt
	start int64
	size  int64
	salt  uint32
}

// run returns the offset of the first valid frame that it finds, and the end of a torn frame that
// starts directly at sc.start. Each is 0 if there is no such frame.
func (sc *tailScanner) run() (validAt, tornEnd int64, err error) {
	const window = 1 << 20
	buf := make([]byte, min(window, max(sc.size-sc.start, 0))+frameHeaderSize)
	for windowStart := sc.start; windowStart+frameHeaderSize <= sc.size; windowStart += window {
		n, err := sc.file.ReadAt(buf[:min(int64(len(buf)), sc.size-windowStart)], windowStart)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, 0, fmt.Errorf("read byte %d: %w", windowStart, err)
		}
		for i := 0; i+frameHeaderSize <= n && i < window; i += frameAlign {
			if i%len(zeroPage) == 0 && bytes.HasPrefix(buf[i:n], zeroPage[:]) {
				i += len(zeroPage) - frameAlign
				continue
			}
			offset := windowStart + int64(i)
			length, ok := parseFrameHeader(buf[i:], sc.salt, offset, sc.size)
			if !ok {
				continue
			}
			frameBytes := make([]byte, frameSize(length))
			if _, err := sc.file.ReadAt(frameBytes, offset); err != nil {
				return 0, 0, fmt.Errorf("read byte %d: %w", offset, err)
			}
			if isValidFrame(frameBytes, length) {
				return offset, tornEnd, nil
			}
			if offset == sc.start {
				tornEnd = offset + frameSize(length)
			}
		}
	}
	return 0, tornEnd, nil
}
