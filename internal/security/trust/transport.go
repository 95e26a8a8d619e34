package trust

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
)

var errPlaintextURL = errors.New("the URL uses plaintext, but the credentials require TLS")

// httpTransport is an http.RoundTripper with one underlying transport for each way to verify a
// server: by the cluster key, and by host name.
type httpTransport struct {
	creds               *Credentials
	clusterKeyTransport *http.Transport
	hostNameTransport   *http.Transport // nil if the CA file has only the cluster's own CAs
}

// Transport returns a copy of base that verifies servers, and adds the JWT, if any, to requests. It
// follows a redirect to another host only if that host has the cluster key, and never follows one
// to plaintext.
func (cr *Credentials) Transport(base *http.Transport) http.RoundTripper {
	t := &httpTransport{creds: cr, clusterKeyTransport: base.Clone()}
	t.clusterKeyTransport.TLSClientConfig = cr.Client(HTTP)
	if s := cr.secrets(); s.otherCAs != nil {
		t.hostNameTransport = base.Clone()
		t.hostNameTransport.TLSClientConfig = s.hostNameClientConfig(HTTP)
	}
	return t
}

// RoundTrip implements http.RoundTripper.
func (t *httpTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, errPlaintextURL
	}
	r = t.creds.WithJWT(r)
	switch {
	case t.hostNameTransport == nil || r.URL.Host != hostBeforeRedirects(r):
		return t.clusterKeyTransport.RoundTrip(r)
	case t.creds.Verifications()[0] == ByName:
		return t.hostNameTransport.RoundTrip(r)
	}
	return t.roundTripWithFallback(r)
}

// roundTripWithFallback first verifies the server by the cluster key, and then falls back to
// verifying it by host name. It falls back only if the handshake has failed, so that no request is
// sent twice.
func (t *httpTransport) roundTripWithFallback(r *http.Request) (*http.Response, error) {
	var rejected, connected atomic.Bool
	ctx := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { rejected.Store(err != nil) },
		GotConn:          func(httptrace.GotConnInfo) { connected.Store(true) },
	})
	resp, err := t.clusterKeyTransport.RoundTrip(r.WithContext(ctx))
	if connected.Load() || !rejected.Load() {
		return resp, err
	}
	again := r.Clone(r.Context())
	if r.GetBody != nil {
		if again.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	return t.hostNameTransport.RoundTrip(again)
}

// CloseIdleConnections is called by http.Client.CloseIdleConnections.
func (t *httpTransport) CloseIdleConnections() {
	t.clusterKeyTransport.CloseIdleConnections()
	if t.hostNameTransport != nil {
		t.hostNameTransport.CloseIdleConnections()
	}
}

func hostBeforeRedirects(r *http.Request) string {
	for r.Response != nil {
		r = r.Response.Request
	}
	return r.URL.Host
}
