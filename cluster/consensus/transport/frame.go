package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
)

// MaxCallBytes is the largest encoded argument or reply of a call, in bytes.
const MaxCallBytes = 1 << 20

// The types of a frame after the handshake. Layout: length of the rest (4 bytes,
// big-endian), type (1), call number (8), then what the type says.
const (
	frameCall    = iota + 1 // budget in ms (4, 0 = none), length of the method (1), method, arguments
	frameReply              // reply
	frameError              // message
	frameUnknown            // message; there is no such method for this caller
	frameExpired            // nothing; the budget was used up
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
	timeout    time.Duration // frameCall: what is left of the caller's time, 0 = no limit
	method     string        // frameCall
	body       []byte
}

// encode returns the frame's bytes, to be written at once.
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
