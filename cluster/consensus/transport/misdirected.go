package transport

import (
	"io"
	"log"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"
)

// wrongPortMessage is the response to an API client that has connected to the Raft port. Package
// leaderconn looks for "Raft port" in it.
const wrongPortMessage = "this is a Taskraft master's Raft port: the gRPC port is usually one lower, and the HTTP port one higher"

// httpPrefixPattern matches the first handshakeHeaderBytes of an HTTP request, and of the HTTP/2
// preface.
var httpPrefixPattern = regexp.MustCompile(`^[A-Z]{3,7} [/*]`)

// misdirectedError reports that an HTTP or gRPC client has connected to the Raft port. Its value is
// the bytes that were already read.
type misdirectedError string

func (misdirectedError) Error() string { return "an HTTP or gRPC client called the raft port" }
func (misdirectedError) Unwrap() error { return errNotHandshake }

// serveWrongPort responds to a misdirected client's requests with wrongPortMessage, in the client's
// protocol, until the client disconnects or timeout has passed. If the connection were simply
// closed, the client would assume that the master is restarting, and retry.
func serveWrongPort(c net.Conn, read misdirectedError, timeout time.Duration) {
	l := &chanListener{conns: make(chan net.Conn, 1), addr: c.LocalAddr()}
	l.conns <- rewoundConn{c, io.MultiReader(strings.NewReader(string(read)), c)}
	closeListener := sync.OnceFunc(func() { close(l.conns) })
	defer time.AfterFunc(timeout, closeListener).Stop()
	server := &http.Server{
		Handler: http.HandlerFunc(answerWrongPort), Protocols: new(http.Protocols),
		MaxHeaderBytes: 16 << 10, ErrorLog: log.New(io.Discard, "", 0),
		HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 8, MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerConnection: 64 << 10},
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				closeListener()
			}
		},
	}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	_ = server.Serve(l) // always returns net.ErrClosed, and the caller closes c
}

func answerWrongPort(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		// Respond with the gRPC status code Unimplemented, as any unrelated gRPC server would. A
		// client that receives this code tries its next address.
		const unimplemented = "12"
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", unimplemented)
		w.Header().Set("Grpc-Message", wrongPortMessage)
		return
	}
	w.Header().Set("Connection", "close")
	http.Error(w, wrongPortMessage, http.StatusMisdirectedRequest)
}

// rewoundConn is a connection whose first bytes can be read again.
type rewoundConn struct {
	net.Conn
	r io.Reader
}

func (c rewoundConn) Read(b []byte) (int, error) { return c.r.Read(b) }

// chanListener is a listener that accepts the connections from a channel, until the channel is
// closed.
type chanListener struct {
	conns chan net.Conn
	addr  net.Addr
}

func (l *chanListener) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l *chanListener) Close() error   { return nil }
func (l *chanListener) Addr() net.Addr { return l.addr }
