package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
)

// MaxCallBytes is the maximum size of the encoded arguments or reply of a call.
const MaxCallBytes = 1 << 20

// The types of the frames that follow the handshake. A frame consists of the length of the rest (4
// bytes, big-endian), the type (1 byte), the call number (8 bytes), and a body that depends on the
// type.
const (
	frameCall  = iota + 1 // timeout in ms (4 bytes, 0 for none), length of the method (1 byte), method, arguments
	frameReply            // the reply
	frameError            // an error message
	// frameUnknown means that the method does not exist, or that this caller may not call it. The
	// body is an error message.
	frameUnknown
	// frameExpired means that the call has timed out. It has no body.
	frameExpired
)

const (
	frameHeaderBytes = 4 + 1 + 8
	maxFrameBytes    = frameHeaderBytes + 4 + 1 + maxFieldBytes + MaxCallBytes
)

var errMalformedFrame = errors.New("malformed frame")

// frame is one message on a peer or identify connection.
type frame struct {
	kind       uint8
	callNumber uint64
	timeout    time.Duration // for frameCall, the caller's remaining time, or 0 for no limit
	method     string        // only for frameCall
	body       []byte
}

// encode returns the frame's bytes, which must be written in a single Write.
func (f frame) encode() ([]byte, error) {
	if len(f.body) > MaxCallBytes || len(f.method) > maxFieldBytes {
		return nil, fmt.Errorf("message of %d bytes, at most %d are allowed", len(f.body), MaxCallBytes)
	}
	b := make([]byte, frameHeaderBytes, frameHeaderBytes+5+len(f.method)+len(f.body))
	b[4] = f.kind
	binary.BigEndian.PutUint64(b[5:], f.callNumber)
	if f.kind == frameCall {
		ms := min(f.timeout.Milliseconds(), 1<<31)
		if f.timeout > 0 && ms == 0 {
			ms = 1
		}
		b = binary.BigEndian.AppendUint32(b, uint32(ms))
		b = append(b, byte(len(f.method)))
		b = append(b, f.method...)
	}
	b = append(b, f.body...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b, nil
}

func readCallFrame(r *bufio.Reader) (frame, error) {
	var f frame
	var head [frameHeaderBytes]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return f, err
	}
	n := int(binary.BigEndian.Uint32(head[:])) - (frameHeaderBytes - 4)
	if n < 0 || n > maxFrameBytes-frameHeaderBytes {
		return f, errMalformedFrame
	}
	f.kind, f.callNumber = head[4], binary.BigEndian.Uint64(head[5:])
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return f, err
	}
	switch f.kind {
	case frameCall:
		if len(b) < 5 || len(b) < 5+int(b[4]) {
			return f, errMalformedFrame
		}
		f.timeout = time.Duration(binary.BigEndian.Uint32(b)) * time.Millisecond
		f.method, b = string(b[5:5+int(b[4])]), b[5+int(b[4]):]
	case frameReply, frameError, frameUnknown, frameExpired:
	default:
		return f, errMalformedFrame
	}
	f.body = b
	return f, nil
}
