package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Kind is the type of traffic that a connection carries.
type Kind uint8

// The kinds of connection. Masters of older versions also try to open a kind of connection that is
// not listed here. It is rejected, and they work without it.
const (
	KindRaft Kind = iota + 1
	KindPeer
	KindWatch
	KindIdentify
)

func (k Kind) String() string {
	switch k {
	case KindRaft:
		return "raft"
	case KindPeer:
		return "peer"
	case KindWatch:
		return "watch"
	case KindIdentify:
		return "identify"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Both frames of the handshake consist of the magic, the version, a tag, the length of the body
// (big-endian), and the body. The body is a sequence of strings, each prefixed with its length in
// one byte. The layout is frozen, so that any two versions can detect that they differ.
const (
	handshakeMagic       = "TKRF"
	handshakeVersion     = 1
	handshakeHeaderBytes = 8
	maxFieldBytes        = 255
	maxHelloBytes        = 6 * (1 + maxFieldBytes)
)

// errNotHandshake means that the peer does not speak this protocol.
var errNotHandshake = errors.New("not a taskraft handshake")

// versionError reports a well-formed frame of another version.
type versionError struct{ peerVersion uint8 }

func (e versionError) Error() string {
	return fmt.Sprintf("handshake version %d, this node speaks %d", e.peerVersion, handshakeVersion)
}

// hello is the first frame on a connection, sent by the caller.
type hello struct {
	kind    Kind
	cluster string
	caller  string // a server id, or empty before Adopt
	callee  string // a server id, or empty for KindIdentify
	boot    string // the boot id of the calling process
	addr    string // the advertised address of the calling process
}

// helloReply is the second frame on a connection, sent by the callee.
type helloReply struct {
	reason  Reason // 0 if the connection is accepted
	cluster string
	server  string
	boot    string
}

func (h hello) write(w io.Writer) error {
	return writeHandshakeFrame(w, uint8(h.kind), h.cluster, h.caller, h.callee, h.boot, h.addr)
}

func readHello(r io.Reader) (hello, error) {
	var h hello
	tag, err := readHandshakeFrame(r, &h.cluster, &h.caller, &h.callee, &h.boot, &h.addr)
	h.kind = Kind(tag)
	if err == nil && (h.kind < KindRaft || h.kind > KindIdentify || h.boot == "") {
		err = errNotHandshake
	}
	return h, err
}

func (a helloReply) write(w io.Writer) error {
	return writeHandshakeFrame(w, uint8(a.reason), a.cluster, a.server, a.boot)
}

func readHelloReply(r io.Reader) (helloReply, error) {
	var a helloReply
	tag, err := readHandshakeFrame(r, &a.cluster, &a.server, &a.boot)
	a.reason = Reason(tag)
	return a, err
}

func writeHandshakeFrame(w io.Writer, tag uint8, fields ...string) error {
	b := make([]byte, handshakeHeaderBytes, handshakeHeaderBytes+maxHelloBytes)
	copy(b, handshakeMagic)
	b[4], b[5] = handshakeVersion, tag
	for _, f := range fields {
		if len(f) > maxFieldBytes {
			return fmt.Errorf("handshake field of %d bytes, at most %d are allowed", len(f), maxFieldBytes)
		}
		b = append(b, byte(len(f)))
		b = append(b, f...)
	}
	binary.BigEndian.PutUint16(b[6:], uint16(len(b)-handshakeHeaderBytes))
	_, err := w.Write(b)
	return err
}

// readHandshakeFrame reads one frame into fields. It never reads beyond the end of the frame.
func readHandshakeFrame(r io.Reader, fields ...*string) (tag uint8, err error) {
	var head [handshakeHeaderBytes]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, err
	}
	n := int(binary.BigEndian.Uint16(head[6:]))
	if httpPrefixPattern.Match(head[:]) {
		return 0, misdirectedError(head[:])
	}
	if string(head[:4]) != handshakeMagic || n > maxHelloBytes {
		return 0, errNotHandshake
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, err
	}
	if head[4] != handshakeVersion {
		return 0, versionError{head[4]}
	}
	for _, f := range fields {
		if len(body) == 0 || len(body) < 1+int(body[0]) {
			return 0, errNotHandshake
		}
		n := 1 + int(body[0])
		*f, body = string(body[1:n]), body[n:]
	}
	if len(body) != 0 {
		return 0, errNotHandshake
	}
	return head[5], nil
}
