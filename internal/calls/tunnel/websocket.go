package tunnel

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/coder/websocket"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Path is the route of the WebSocket.
const Path = "/v1/cluster:tunnel"

// RejectedPrefix starts the text of an error which suggests that the URL is wrong.
const RejectedPrefix = "opens no tunnel: "

// maxMessageBytes limits the size of a JSON message from a master.
const maxMessageBytes = 1 << 20

// maxHandshakeTries limits the tries to open the WebSocket. A round-robin proxy may send a try to a
// master that is down. The limit is higher than the number of masters, because other clients also
// advance the proxy's position, so consecutive tries can reach the same master.
const maxHandshakeTries = 8

// routes has the values of the header Taskraft-Route, by which a proxy can choose the relaying
// master. nginx and HAProxy hash them to different masters, among three or five.
var routes = [...]string{"0", "7", "h"}

// IsURL reports whether a master's address has the scheme of a URL that OverWebSocket takes.
func IsURL(addr string) bool {
	scheme, _, _ := strings.Cut(strings.ToLower(addr), "://")
	return strings.Contains(addr, "://") && (scheme == "http" || scheme == "https")
}

// CheckURL returns an error unless addr consists of a scheme, a host, and optionally a port and a
// path. The error does not quote the URL, which may contain a password.
func CheckURL(addr string) error {
	u, err := url.Parse(addr)
	if err != nil || u.Hostname() == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return errors.New("want a URL of the form https://HOST[:PORT][/PATH]")
	}
	return nil
}

// OverWebSocket opens a tunnel to the master address to, relayed by the master that serves the URL
// base. If to is empty, the tunnel leads to the relaying master's own gRPC port. outer is the TLS
// configuration for the URL. route is any number. If the proxy honours routes, consecutive numbers
// lead through different masters.
func OverWebSocket(ctx context.Context, base string, outer *tls.Config, to string, route uint32) (net.Conn, error) {
	return open(ctx, to, func(streamCtx context.Context) (Stream, error) {
		client := &http.Client{
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: outer, DisableKeepAlives: true},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
		conn, err := handshake(streamCtx, client, strings.TrimRight(base, "/")+Path, route)
		if err != nil {
			return nil, err
		}
		conn.SetReadLimit(maxMessageBytes)
		context.AfterFunc(streamCtx, func() { _ = conn.CloseNow() }) // it may be closed already
		return socketStream{conn}, nil
	})
}

// handshake opens the WebSocket. It retries after a 5xx status, because a round-robin proxy without
// health checks also picks masters that are down.
func handshake(ctx context.Context, client *http.Client, url string, route uint32) (*websocket.Conn, error) {
	for try := 1; ; try++ {
		header := http.Header{"Taskraft-Route": {routes[route%uint32(len(routes))]}}
		route++
		conn, resp, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: client, HTTPHeader: header})
		if err == nil {
			return conn, nil
		}
		if resp == nil || resp.StatusCode < http.StatusInternalServerError || try == maxHandshakeTries {
			return nil, handshakeError(resp, err)
		}
	}
}

// handshakeError describes a failed handshake: which server responded, and how. resp is nil if
// there was no response.
func handshakeError(resp *http.Response, err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	if resp == nil || resp.StatusCode == http.StatusSwitchingProtocols {
		return err
	}
	text := "a proxy or another server answers with HTTP status " + resp.Status
	var p apiError
	if body, _ := io.ReadAll(resp.Body); json.Unmarshal(body, &p) == nil && p.Reason != "" {
		text = p.Detail
	}
	switch code := resp.StatusCode; {
	case IsBackendFailure(code):
		return errors.New(text)
	case p.Reason != "" && (code == http.StatusNotFound || code == http.StatusUnauthorized):
		text = "the URL has a wrong path, or the master is too old for a tunnel"
	}
	return errors.New(RejectedPrefix + text)
}

// IsBackendFailure reports whether a proxy's HTTP status says that there is a server behind it,
// which is down or busy. Any other status may also mean that the address is wrong.
func IsBackendFailure(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported:
		return false
	}
	return status >= http.StatusInternalServerError
}

// apiError is the body of an error response of the HTTP API.
type apiError struct{ Reason, Detail string }

// socketMessage is the JSON form of a TunnelMessage, or of the error that terminates the stream.
type socketMessage struct {
	To    string    `json:"to,omitempty"`
	Data  []byte    `json:"data,omitempty"`
	Error *apiError `json:"error,omitempty"`
}

// socketStream implements Stream over a WebSocket. Closing the WebSocket unblocks its methods.
type socketStream struct{ conn *websocket.Conn }

// Send implements Stream.
func (s socketStream) Send(m *taskraftv1.TunnelMessage) error {
	text, err := json.Marshal(socketMessage{To: m.GetTo(), Data: m.GetData()})
	if err != nil {
		return err
	}
	return s.conn.Write(context.Background(), websocket.MessageText, text)
}

// Recv implements Stream.
func (s socketStream) Recv() (*taskraftv1.TunnelMessage, error) {
	_, text, err := s.conn.Read(context.Background())
	if err != nil {
		return nil, err
	}
	var m socketMessage
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, fmt.Errorf("read a message of the tunnel: %w", err)
	}
	if m.Error != nil {
		return nil, errors.New(m.Error.Detail)
	}
	return &taskraftv1.TunnelMessage{Data: m.Data}, nil
}
