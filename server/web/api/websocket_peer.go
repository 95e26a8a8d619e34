package api

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"strconv"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/input/taskinput"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/problem"
)

// Limits on a client's message, which are the same as over gRPC.
const (
	maxSocketMessageBytes = 4 << 20
	maxSocketObjects      = 250_000 // an empty object takes three bytes in JSON, but hundreds when decoded
)

// maxAnonymousMessageBytes limits the messages of a WebSocket that was opened without a credential.
// Such a WebSocket relays a connection to another master, in pieces of up to 32 KiB, and the limit
// fits one piece in base64.
const maxAnonymousMessageBytes = 48 << 10

// maxRetainedBufferBytes is the size of the largest buffer that a socketPeer reuses between
// messages.
const maxRetainedBufferBytes = 64 << 10

var errSocketLost = status.Error(codes.Canceled, "the connection was lost")

// socketPeer implements inproc.Peer over a WebSocket, with one JSON message in each WebSocket
// message. Blocked reads and writes return when the connection closes, which upgradeWriter
// arranges.
type socketPeer struct {
	// ctx is never cancelled. With a cancellable context, the WebSocket library would set up a
	// timer for every read and write.
	ctx      context.Context
	conn     *websocket.Conn
	method   socketMethod
	maxBytes int // the size limit of a message from the client
	// deadline aborts the connection if a message that has started does not arrive in time. It also
	// limits the wait for the first message, if the handler needs one.
	deadline *time.Timer
	readBuf  bytes.Buffer
	writeBuf []byte
}

func newSocketPeer(ctx context.Context, conn *websocket.Conn, method socketMethod) *socketPeer {
	conn.SetReadLimit(-1) // Receive enforces the limit, and reports it as a problem
	s := &socketPeer{ctx: context.WithoutCancel(ctx), conn: conn, method: method, maxBytes: maxSocketMessageBytes}
	if trust.AnonymousConn(ctx) != nil {
		s.maxBytes = maxAnonymousMessageBytes
	}
	s.deadline = time.AfterFunc(bodyReadTimeout, s.Abort)
	if !method.clientSendsFirst {
		s.deadline.Stop()
	}
	return s
}

// Send implements inproc.Peer.
func (s *socketPeer) Send(m proto.Message) error {
	data, err := appendMessage(s.writeBuf[:0], m)
	if err != nil {
		return err
	}
	if cap(data) <= maxRetainedBufferBytes {
		s.writeBuf = data
	}
	if s.conn.Write(s.ctx, websocket.MessageText, data) != nil {
		return errSocketLost
	}
	return nil
}

// Receive implements inproc.Peer.
func (s *socketPeer) Receive(m proto.Message) error {
	data, err := s.readMessage()
	switch {
	case err != nil:
		return err
	case len(data) > s.maxBytes:
		return statusError(codes.InvalidArgument, reason.BodyTooLarge, "the message is larger than "+strconv.Itoa(s.maxBytes)+" bytes")
	case hasMoreObjectsThan(data, maxSocketObjects):
		return statusError(codes.InvalidArgument, reason.BodyTooLarge, "the message has more than "+strconv.Itoa(maxSocketObjects)+" objects")
	}
	if _, err := taskinput.Unmarshal(data, m); err != nil {
		return malformedError(cleanProtoError(err.Error()))
	}
	if s.method.endsWithEmptyMessage && proto.Size(m) == 0 {
		return io.EOF
	}
	return nil
}

// readMessage returns the next message, truncated to one byte more than the limit. The result is
// valid until the next call.
func (s *socketPeer) readMessage() ([]byte, error) {
	s.readBuf.Reset()
	if s.readBuf.Cap() > maxRetainedBufferBytes {
		s.readBuf = bytes.Buffer{}
	}
	_, message, err := s.conn.Reader(s.ctx)
	if err == nil {
		s.deadline.Reset(bodyReadTimeout)
		_, err = s.readBuf.ReadFrom(io.LimitReader(message, int64(s.maxBytes)+1))
	}
	s.deadline.Stop()
	switch {
	// A close frame normally means EOF. If the method ends its stream with an empty message, an
	// earlier close is an error instead, so that a partial batch is not mistaken for a complete
	// one.
	case websocket.CloseStatus(err) != -1 && !s.method.endsWithEmptyMessage:
		return nil, io.EOF
	case err != nil:
		return nil, errSocketLost
	}
	return s.readBuf.Bytes(), nil
}

// Abort implements inproc.Peer.
func (s *socketPeer) Abort() { _ = s.conn.CloseNow() } // fails only if the connection is already closed

// close closes the WebSocket, and reports err to the client if it is not nil. A close frame holds
// only 123 bytes, so the error is sent as a separate message. Write errors are ignored, because
// they mean that the client has disconnected.
func (s *socketPeer) close(err error) {
	s.deadline.Stop()
	if err == nil {
		_ = s.conn.Close(websocket.StatusNormalClosure, "")
		return
	}
	p := problem.FromError(err).Complete()
	ctx, cancel := context.WithTimeout(s.ctx, bodyReadTimeout)
	defer cancel()
	if data, err := json.Marshal(jsonObject{"error": p}); err == nil {
		_ = s.conn.Write(ctx, websocket.MessageText, data)
	}
	_ = s.conn.Close(websocket.StatusCode(closeCodeBase+p.Status), p.Reason)
}

// closeCodeBase is the first WebSocket close code for applications. A failed stream closes with
// this number plus its HTTP status.
const closeCodeBase = 4000

// hasMoreObjectsThan reports whether a JSON text has more than limit objects.
func hasMoreObjectsThan(data []byte, limit int) bool {
	if bytes.Count(data, []byte("{")) <= limit {
		return false
	}
	quoted := false
	for i := 0; i < len(data) && limit >= 0; i++ {
		switch c := data[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c == '{' && !quoted:
			limit--
		}
	}
	return limit < 0
}
