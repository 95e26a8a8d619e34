package api

import (
	"bufio"
	"context"
	"encoding/base64"
	"net"
	"net/http"

	"github.com/coder/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"golang.org/x/net/http/httpguts"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

// socketMethod describes a streaming gRPC method that is served as a WebSocket.
type socketMethod struct {
	name             string
	clientSendsFirst bool // the handler does nothing until the client has sent a message
	anyMaster        bool // if false, only the leader serves the method
	// endsWithEmptyMessage is set if the client marks the end of its stream with the message {},
	// and then waits for the response.
	endsWithEmptyMessage bool
}

// socketMethods has the routes of routes.yaml that the gateway's generated code does not serve.
var socketMethods = map[string]socketMethod{
	"/v1/tasks:watch":  {name: taskraftv1.TaskService_WatchTasks_FullMethodName},
	"/v1/workers:work": {name: taskraftv1.WorkerService_Work_FullMethodName, clientSendsFirst: true},
	tunnel.Path:        {name: taskraftv1.ClusterService_Tunnel_FullMethodName, clientSendsFirst: true, anyMaster: true},
}

// batchSocketMethod is a second way to submit a batch, for batches that exceed a proxy's limit on
// the size of a request.
var batchSocketMethod = socketMethod{name: taskraftv1.BatchService_SubmitBatch_FullMethodName, clientSendsFirst: true, endsWithEmptyMessage: true}

// isWebSocketHandshake reports whether a request is the opening handshake of a WebSocket (RFC 6455,
// 4.2.1).
func isWebSocketHandshake(r *http.Request) bool {
	if r.Method != http.MethodGet || !r.ProtoAtLeast(1, 1) ||
		!httpguts.HeaderValuesContainsToken(r.Header["Upgrade"], "websocket") ||
		!httpguts.HeaderValuesContainsToken(r.Header["Connection"], "upgrade") {
		return false
	}
	keys := r.Header["Sec-Websocket-Key"]
	if len(keys) != 1 || r.Header.Get("Sec-Websocket-Version") != "13" {
		return false
	}
	key, err := base64.StdEncoding.DecodeString(keys[0])
	return err == nil && len(key) == 16
}

// serveSockets is the gateway middleware that serves the routes of socketMethods, and batches over
// a WebSocket.
func (h *Handler) serveSockets(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, parameters map[string]string) {
		method, ok := socketMethods[r.URL.Path]
		if r.URL.Path == batchesPath && headersFromContext(r.Context()).isWebSocket {
			method, ok = batchSocketMethod, true
		}
		if ok {
			h.serveSocket(w, r, method)
			return
		}
		next(w, r, parameters)
	}
}

// serveSocket upgrades the connection, and runs the stream until it finishes. An upgrade cannot be
// undone, so if only the leader serves the method, a follower fails before upgrading.
// Handler.serveWithRetries then forwards the handshake.
func (h *Handler) serveSocket(w http.ResponseWriter, r *http.Request, method socketMethod) {
	ctx := r.Context()
	if !headersFromContext(ctx).isWebSocket {
		w.Header().Set("Upgrade", "websocket")
		w.Header().Set("Connection", "Upgrade")
		w.Header().Set("Sec-WebSocket-Version", "13")
		problem.Write(w, problem.Problem{
			Status: http.StatusUpgradeRequired, Reason: reason.MalformedRequest,
			Detail: "this path is a WebSocket (version 13): use a WebSocket client, and let proxies pass the headers Upgrade and Connection",
		})
		return
	}
	if r.URL.RawQuery != "" {
		handleError(ctx, h.mux, plainMarshaler, w, r, malformedError("a WebSocket takes no parameters: send them in a message"))
		return
	}
	if leader, _ := h.cfg.Leader(); !leader.Self && !method.anyMaster {
		handleError(ctx, h.mux, plainMarshaler, w, r, statusError(codes.Unavailable, reason.NoLeader, "no leader is available"))
		return
	}
	// Package web has already checked the origin, and takes proxies into account.
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		return // Accept has written the response
	}
	s := newSocketPeer(ctx, conn, method)
	s.close(h.cfg.Conn.Serve(propagateBlobsHeader(ctx), method.name, s))
}

// upgradeWriter is the response writer for a WebSocket handshake. The HTTP server stops tracking a
// hijacked connection, so upgradeWriter ties the connection to the request's context: cancelling
// the context closes the connection, and closing the connection cancels the context.
type upgradeWriter struct {
	http.ResponseWriter
	ctx    context.Context
	cancel context.CancelFunc
}

// Hijack implements http.Hijacker.
func (u upgradeWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(u.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(u.ctx, func() { conn.Close() })
	return upgradedConn{conn, u.cancel}, buffers, nil
}

// Unwrap gives http.ResponseController access to the underlying writer.
func (u upgradeWriter) Unwrap() http.ResponseWriter { return u.ResponseWriter }

type upgradedConn struct {
	net.Conn
	cancel context.CancelFunc
}

// Close implements net.Conn.
func (u upgradedConn) Close() error {
	defer u.cancel()
	return u.Conn.Close()
}

// serveUpgrade serves a WebSocket, locally or through the leader, until the WebSocket or the
// Handler is closed.
func (h *Handler) serveUpgrade(w http.ResponseWriter, req *apiRequest) {
	ctx, cancel := context.WithCancel(req.Context())
	defer cancel()
	defer context.AfterFunc(h.closeCtx, cancel)()
	req.Request = req.WithContext(ctx)
	h.serveWithRetries(upgradeWriter{w, ctx, cancel}, req)
}
