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
	"github.com/taskraft/taskraft/web/problem"
)

// The limits of a client's message, as over gRPC.
const (
	maxSocketMessageBytes = 4 << 20
	maxSocketObjects      = 250_000 // an empty object takes three bytes, and hundreds when it is decoded
)

// maxAnonymousMessageBytes limits the messages of a WebSocket that was opened without a credential. It has
// room for the 32 KiB of a tunnel's message in base64.
const maxAnonymousMessageBytes = 48 << 10

// maxRetainedBufferBytes is the largest buffer that a socket keeps between messages.
const maxRetainedBufferBytes = 64 << 10

var errSocketLost = status.Error(codes.Canceled, "the connection was lost")

// socketPeer carries the messages of one stream as JSON, one in each WebSocket message. It implements
// inproc.Peer. Its reads and writes end with the connection, which upgrading closes.
type socketPeer struct {
	ctx      context.Context // never done: a context that can be would cost a timer in each call
	conn     *websocket.Conn
	method   socketMethod
	maxBytes int         // of a message from the client
	deadline *time.Timer // of the first message if the handler waits for one, and of each that has begun
	in       bytes.Buffer
	out      []byte
}

func newSocketPeer(ctx context.Context, conn *websocket.Conn, method socketMethod) *socketPeer {
	conn.SetReadLimit(-1) // Receive has the limit, and reports it as a problem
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
	data, err := appendMessage(s.out[:0], m)
	if err != nil {
		return err
	}
	if cap(data) <= maxRetainedBufferBytes {
		s.out = data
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

// readMessage returns the next message, cut one byte behind the limit. It is valid until the next call.
func (s *socketPeer) readMessage() ([]byte, error) {
	if s.in.Reset(); s.in.Cap() > maxRetainedBufferBytes {
		s.in = bytes.Buffer{}
	}
	_, message, err := s.conn.Reader(s.ctx)
	if err == nil {
		s.deadline.Reset(bodyReadTimeout)
		_, err = s.in.ReadFrom(io.LimitReader(message, int64(s.maxBytes)+1))
	}
	s.deadline.Stop()
	switch {
	case websocket.CloseStatus(err) != -1 && !s.method.endsWithEmptyMessage: // else a part would pass for the whole
		return nil, io.EOF
	case err != nil:
		return nil, errSocketLost
	}
	return s.in.Bytes(), nil
}

// Abort implements inproc.Peer.
func (s *socketPeer) Abort() { _ = s.conn.CloseNow() } // it fails if the connection is closed already

// close ends the stream. A close frame has room for 123 bytes, so an error is a message of its own.
// Writing fails if the client is gone, and then there is nobody to tell.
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

// closeCodeBase is where the close codes for applications begin. A stream that fails closes with this
// number plus its HTTP status.
const closeCodeBase = 4000

// hasMoreObjectsThan reports whether a JSON text has more than most objects.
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
