package post

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"
)

// newTransport makes connections to the application, as many as there are tasks under way.
func newTransport() *http.Transport {
	return &http.Transport{
		Proxy:                  preventReplay(httpsOnlyProxy(httpproxy.FromEnvironment())),
		OnProxyConnectResponse: checkProxyResponse,
		DialContext:            (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSHandshakeTimeout:    10 * time.Second,
		ForceAttemptHTTP2:      true,
		DisableCompression:     true, // an answer is as large as it says
		MaxResponseHeaderBytes: 64 << 10,
		MaxIdleConnsPerHost:    4096,        // as many as a worker has slots
		IdleConnTimeout:        time.Second, // a request fails if it meets a server that closes an idle connection, as Gunicorn does after 2 s
	}
}

// requestProgress is how far a request has come.
type requestProgress struct {
	connected, written atomic.Bool
	http2              atomic.Bool
}

type progressKey struct{}

// send makes one request, and reports whether it got a connection.
func (ep *endpoint) send(req *http.Request) (resp *http.Response, connected bool, err error) {
	var progress requestProgress
	ctx := httptrace.WithClientTrace(context.WithValue(req.Context(), progressKey{}, &progress), &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) {
			tlsConn, ok := c.Conn.(*tls.Conn)
			progress.http2.Store(ok && tlsConn.ConnectionState().NegotiatedProtocol == "h2")
			progress.connected.Store(true)
		},
		WroteHeaders: func() { progress.written.Store(true) },
	})
	resp, err = ep.transport.RoundTrip(req.WithContext(ctx)) // no http.Client: it would follow redirects
	return resp, progress.connected.Load(), err
}

var errClosedWithoutResponse = errors.New("the connection closed before a response: EOF")

// preventReplay stops replays. If a reused HTTP/1 connection closes without a response, net/http sends a request
// with an Idempotency-Key again, on each idle connection in turn, although the application may have run
// it. No option turns that off, but the transport asks for the proxy before every try. HTTP/2 is left
// alone, because there the server says which requests it has not begun.
func preventReplay(next func(*http.Request) (*url.URL, error)) func(*http.Request) (*url.URL, error) {
	return func(req *http.Request) (*url.URL, error) {
		if progress, _ := req.Context().Value(progressKey{}).(*requestProgress); progress != nil && progress.written.Load() && !progress.http2.Load() {
			return nil, errClosedWithoutResponse
		}
		return next(req)
	}
}

// httpsOnlyProxy returns the proxy for a request. Only https goes through one: there the proxy passes on what it
// can neither read nor answer itself.
func httpsOnlyProxy(cfg *httpproxy.Config) func(*http.Request) (*url.URL, error) {
	proxyFunc := cfg.ProxyFunc()
	return func(req *http.Request) (*url.URL, error) {
		if req.URL.Scheme != "https" {
			return nil, nil
		}
		return proxyFunc(req.URL)
	}
}

// checkProxyResponse names the proxy as the one that refuses.
func checkProxyResponse(_ context.Context, proxy *url.URL, _ *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	return fmt.Errorf("the proxy %s of HTTPS_PROXY answers %s", proxy.Host, statusText(resp))
}
