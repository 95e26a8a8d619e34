package rpc

import "encoding/binary"

// The parts of HTTP/2 (RFC 9113) that show where streams begin and end.
const (
	clientPrefaceBytes = 24
	frameHeaderBytes   = 9

	frameData      = 0x0
	frameHeaders   = 0x1
	frameRSTStream = 0x3

	flagEndStream = 0x1
)

// frameHeader describes an HTTP/2 frame.
type frameHeader struct {
	payloadBytes int
	kind, flags  byte
	streamID     uint32
}

// frameScanner finds the frame headers in one direction of an HTTP/2 connection.
type frameScanner struct {
	skipBytes   int // remaining bytes of the preface, or of the current frame's payload
	header      [frameHeaderBytes]byte
	headerBytes int // how much of header is filled
}

// untilBoundary returns how many bytes are left of the current header or payload.
func (s *frameScanner) untilBoundary() int {
	if s.skipBytes > 0 {
		return s.skipBytes
	}
	return frameHeaderBytes - s.headerBytes
}

// scan follows the next bytes of the connection, and calls found for each header that they complete.
func (s *frameScanner) scan(b []byte, found func(frameHeader)) {
	for len(b) > 0 {
		if s.skipBytes > 0 {
			n := min(s.skipBytes, len(b))
			s.skipBytes -= n
			b = b[n:]
			continue
		}
		n := copy(s.header[s.headerBytes:], b)
		s.headerBytes += n
		b = b[n:]
		if s.headerBytes < frameHeaderBytes {
			return
		}
		s.headerBytes = 0
		s.skipBytes = int(binary.BigEndian.Uint32(s.header[:]) >> 8)
		found(frameHeader{
			payloadBytes: s.skipBytes,
			kind:         s.header[3],
			flags:        s.header[4],
			streamID:     binary.BigEndian.Uint32(s.header[5:]) &^ (1 << 31),
		})
	}
}
