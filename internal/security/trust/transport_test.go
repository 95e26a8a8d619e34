package trust

import (
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
)

// echoJWT responds with the Authorization header and the body, or redirects to the URL in the
// query.
func echoJWT(w http.ResponseWriter, r *http.Request) {
	if r.URL.RawQuery != "" {
		http.Redirect(w, r, r.URL.RawQuery, http.StatusTemporaryRedirect)
		return
	}
	body, _ := io.ReadAll(r.Body)
	io.WriteString(w, r.Header.Get("Authorization")+string(body))
}

// serveConnectProxy implements an HTTP CONNECT proxy.
func serveConnectProxy(w http.ResponseWriter, r *http.Request) {
	server, err := net.Dial("tcp", r.Host)
	if err != nil {
		return
	}
	client, _, _ := http.NewResponseController(w).Hijack()
	defer client.Close()
	io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n")
	go func() {
		defer server.Close()
		io.Copy(server, client)
	}()
	io.Copy(client, server)
}

func TestJWTGoesOnlyToItsServer(t *testing.T) {
	key, echo := newTestKey(t), http.HandlerFunc(echoJWT)
	site := httptest.NewTLSServer(echo) // its certificate covers 127.0.0.1, but not localhost
	otherSite := httptest.NewTLSServer(echo)
	plain := httptest.NewServer(echo)
	connect := httptest.NewServer(http.HandlerFunc(serveConnectProxy))
	master := httptest.NewUnstartedServer(echo)
	master.Listener = NewNegotiator(newTestCreds(t, Master, key), false).Listen(HTTP, master.Listener)
	master.Start()
	masterURL := "https://" + master.Listener.Addr().String()
	for _, s := range []*httptest.Server{site, otherSite, plain, connect, master} {
		defer s.Close()
	}
	company := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: site.Certificate().Raw}))
	both := company + string(key.Certificate())

	for _, tt := range []struct {
		name, cas, url string
		reached        bool
	}{
		{"the company's CA", company, site.URL, true},
		{"both CAs", both, site.URL, true},
		{"the cluster's CA", string(key.Certificate()), site.URL, false},
		{"another name", company, strings.Replace(site.URL, "127.0.0.1", "localhost", 1), false},
		{"another name with both CAs", both, strings.Replace(site.URL, "127.0.0.1", "localhost", 1), false},
		{"a master", both, masterURL, true},
		{"a master without its CA", company, masterURL, false},
		{"a redirect to a master", both, site.URL + "?" + masterURL, true},
		{"a redirect within the site", company, site.URL + "?/elsewhere", true},
		{"a redirect to another site", company, site.URL + "?" + otherSite.URL, false},
		{"a redirect to plaintext", both, masterURL + "?" + plain.URL, false},
	} {
		creds, err := FromJWT(someJWT, writeTestFile(t, filepath.Join(t.TempDir(), "ca"), tt.cas, 0o644))
		if err != nil {
			t.Fatal(err)
		}
		for _, proxy := range []*url.URL{nil, {Scheme: "http", Host: connect.Listener.Addr().String()}} {
			client := http.Client{Transport: creds.Transport(&http.Transport{Proxy: http.ProxyURL(proxy)})}
			resp, err := client.Post(tt.url, "text/plain", strings.NewReader(" body"))
			var got []byte
			if err == nil {
				got, _ = io.ReadAll(resp.Body)
				resp.Body.Close()
			}
			client.CloseIdleConnections()
			if (err == nil) != tt.reached || (tt.reached && string(got) != "Bearer "+someJWT+" body") {
				t.Errorf("%s, through %v: got %q, %v", tt.name, proxy, got, err)
			}
		}
	}
}
