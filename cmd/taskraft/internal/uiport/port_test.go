package uiport

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
)

// startFakeMaster starts an HTTP server with a master's TLS. Each response contains the master's
// name and the details of the request.
func startFakeMaster(t *testing.T, key *trust.Key, name string) (addr string, stop func()) {
	t.Helper()
	creds, err := trust.FromKeys([]*trust.Key{key}, trust.Master, name)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, name+" "+r.Host+r.URL.Path+" ui="+r.Header.Get(auth.UIHeader)+" cookie="+r.Header.Get("Cookie")+" bearer="+r.Header.Get("Authorization"))
	})}
	served := make(chan error, 1)
	go func() { served <- s.Serve(trust.NewNegotiator(creds, true).Listen(trust.HTTP, l)) }()
	stop = func() { s.Close() }
	t.Cleanup(func() { stop(); <-served })
	return l.Addr().String(), stop
}

// browser is an HTTP client that keeps cookies and follows redirects.
type browser struct {
	t *testing.T
	*http.Client
}

func newBrowser(t *testing.T) browser {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	tr := &http.Transport{}
	t.Cleanup(tr.CloseIdleConnections)
	return browser{t, &http.Client{Jar: jar, Transport: tr, Timeout: 30 * time.Second}}
}

func (b browser) request(method, address string, header ...string) (int, string) {
	b.t.Helper()
	r, err := http.NewRequestWithContext(b.t.Context(), method, address, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := b.Do(r)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func TestPort(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	root, err := trust.FromKeys([]*trust.Key{key}, trust.Root, "test")
	if err != nil {
		t.Fatal(err)
	}
	first, stopFirst := startFakeMaster(t, key, "n1")
	second, _ := startFakeMaster(t, key, "n2")
	masters := NewMasterTransport(root, []string{first, second}, func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	})
	defer masters.Close()
	port, err := Listen(t.Context(), masters)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- port.Serve(context.WithoutCancel(t.Context())) }()

	address := port.LoginURL()
	pages, _, _ := strings.Cut(address, "?")
	own, other := newBrowser(t), newBrowser(t)
	if status, body := own.request("GET", address); status != http.StatusOK {
		t.Fatalf("the first browser: %d %s", status, body)
	}
	for _, tt := range []struct {
		name, method, address string
		b                     browser
		header                []string
		status                int
		says                  string
	}{
		{"its browser", "GET", pages + "ui/tasks/1", own, []string{"Authorization", "Basic x"}, 200, "n1 localhost/ui/tasks/1 ui=1 cookie= bearer="},
		{"the code again", "GET", address, other, nil, 403, "has been used"},
		{"without a cookie", "GET", pages + "ui/", other, nil, 403, "has been used"},
		{"another path", "GET", "http://" + port.listener.Addr().String() + "/ui/", own, nil, 404, "Page not found"},
		{"another name", "GET", strings.Replace(pages, "127.0.0.1", "localhost", 1) + "ui/", own, nil, 404, "Page not found"},
		{"a page of its own", "POST", pages + "ui/do", own, []string{"Sec-Fetch-Site", "same-origin"}, 200, "n1 "},
		{"a page of another port", "POST", pages + "ui/do", own, []string{"Sec-Fetch-Site", "same-site"}, 403, "Cross-origin"},
		{"who cannot log it out", "POST", pages + "ui/logout", other, nil, 403, "has been used"},
	} {
		if status, body := tt.b.request(tt.method, tt.address, tt.header...); status != tt.status || !strings.Contains(body, tt.says) {
			t.Errorf("%s: %d %s, want %d with %q", tt.name, status, body, tt.status, tt.says)
		}
	}

	stopFirst()
	if status, body := own.request("GET", pages+"ui/"); status != http.StatusOK || !strings.HasPrefix(body, "n2 ") {
		t.Errorf("when the first master is lost: %d %s", status, body)
	}
	masters.Set([]string{first}) // the other master was removed
	masters.Close()
	if status, body := own.request("GET", pages+"ui/"); status != http.StatusBadGateway || !strings.Contains(body, first) {
		t.Errorf("without a master: %d %s", status, body)
	}
	if status, body := own.request("POST", pages+"ui/logout"); status != http.StatusOK || !strings.Contains(body, "logged out") {
		t.Errorf("log out: %d %s", status, body)
	}
	if err := <-served; err != nil {
		t.Errorf("serve: %v", err)
	}
}

// closingBody is a request body that the server closes right after its last byte has been read.
type closingBody struct{ rest string }

func (b *closingBody) Read(p []byte) (int, error) {
	if b.rest == "" {
		return 0, http.ErrBodyReadAfterClose
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	if b.rest == "" {
		return n, io.EOF
	}
	return n, nil
}

// A master can respond to a form before the proxy has read the EOF of the request's body.
func TestBodyClosedAfterItsLastByte(t *testing.T) {
	port, err := Listen(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer port.listener.Close()
	port.proxy.Transport = wireTransport{}
	const form = "do=cancel"
	address := "http://" + port.listener.Addr().String() + port.pathPrefix + "ui/do"
	r := httptest.NewRequestWithContext(t.Context(), "POST", address, &closingBody{form})
	r.ContentLength = int64(len(form))
	r.AddCookie(&http.Cookie{Name: cookieName, Value: port.cookie})
	w := httptest.NewRecorder()
	port.ServeHTTP(w, r)
	if w.Code != http.StatusOK || !strings.HasSuffix(w.Body.String(), form) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// wireTransport serializes a request as http.Transport does, and responds with those bytes.
type wireTransport struct{}

func (wireTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var wire bytes.Buffer
	if err := r.Write(&wire); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(&wire)}, nil
}

// The file redirects to the address, and no other user can read it.
func TestWriteRedirectFile(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	name, remove, err := WriteRedirectFile("http://127.0.0.1:1/x/?code=a")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(name)
	if err != nil || !regexp.MustCompile(`http-equiv="refresh" content="0; url=http://127\.0\.0\.1:1/x/\?code=a"`).Match(text) {
		t.Errorf("%s, %v", text, err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm()&0o077 != 0 {
		t.Errorf("%v, %v", info, err)
	}
	if err := remove(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(name); !os.IsNotExist(err) {
		t.Errorf("it is still there: %v", err)
	}
}
