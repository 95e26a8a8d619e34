package s3

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/lab/faultbucket"
)

// roundTripFunc is a transport that opens no connection.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func response(r *http.Request, status int, body string) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}
}

func newStore(t *testing.T, c Config) *Store {
	t.Helper()
	c.URL = "s3://backups/prefix"
	c.Region = "eu-west-1"
	c.AccessKey = "key"
	c.SecretKey = "secret"
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestUploadRequest(t *testing.T) {
	for _, tt := range []struct {
		config           Config
		url, sse, kmsKey string
	}{
		{config: Config{Endpoint: "https://s3.eu-west-1.amazonaws.com"}, url: "https://backups.s3.eu-west-1.amazonaws.com/prefix/a/b"},
		{config: Config{Endpoint: "https://s3.dualstack.eu-west-1.amazonaws.com"}, url: "https://backups.s3.dualstack.eu-west-1.amazonaws.com/prefix/a/b"},
		{config: Config{Endpoint: "https://s3.eu-west-1.amazonaws.com", URLStyle: "path"}, url: "https://s3.eu-west-1.amazonaws.com/backups/prefix/a/b"},
		{config: Config{Endpoint: "https://s3.example", URLStyle: "host"}, url: "https://backups.s3.example/prefix/a/b"},
		{config: Config{Endpoint: "https://s3.example", SSE: SSEManaged}, url: "https://s3.example/backups/prefix/a/b", sse: "AES256"},
		{config: Config{Endpoint: "https://s3.example", SSE: SSEKMS}, url: "https://s3.example/backups/prefix/a/b", sse: "aws:kms"},
		{config: Config{Endpoint: "https://s3.example", KMSKeyID: "alias/k"}, url: "https://s3.example/backups/prefix/a/b", sse: "aws:kms", kmsKey: "alias/k"},
	} {
		var sent *http.Request
		tt.config.transport = roundTripFunc(func(r *http.Request) (*http.Response, error) {
			sent = r
			return response(r, http.StatusOK, ""), nil
		})
		if err := newStore(t, tt.config).Put(t.Context(), "a/b", io.NewSectionReader(strings.NewReader("x"), 0, 1)); err != nil {
			t.Fatal(err)
		}
		sse := sent.Header.Get("X-Amz-Server-Side-Encryption")
		kmsKey := sent.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id")
		if sent.URL.String() != tt.url || sse != tt.sse || kmsKey != tt.kmsKey {
			t.Errorf("got %s with %q and %q, want %s with %q and %q", sent.URL, sse, kmsKey, tt.url, tt.sse, tt.kmsKey)
		}
	}
}

func TestErrorsAreClassified(t *testing.T) {
	for _, tt := range []struct {
		status               int // 0 is a connection that fails
		code                 string
		unavailable, missing bool
	}{
		{status: 0, unavailable: true},
		{status: 503, code: "SlowDown", unavailable: true},
		{status: 429, code: "TooManyRequests", unavailable: true},
		{status: 400, code: "RequestTimeout", unavailable: true},
		{status: 404, code: "NoSuchKey", missing: true},
		{status: 404, code: "NoSuchBucket"},
		{status: 403, code: "AccessDenied"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, Config{Endpoint: "https://s3.example", transport: roundTripFunc(func(r *http.Request) (*http.Response, error) {
				if tt.status == 0 {
					return nil, errors.New("connection reset")
				}
				return response(r, tt.status, "<Error><Code>"+tt.code+"</Code></Error>"), nil
			})})
			_, err := s.Get(t.Context(), "a/b", 0)
			if err == nil || errors.Is(err, chain.ErrUnavailable) != tt.unavailable || errors.Is(err, fs.ErrNotExist) != tt.missing {
				t.Errorf("%+v: Get returned %v", tt, err)
			}
			if err := s.List(t.Context(), "", func(string, int64) {}); errors.Is(err, chain.ErrUnavailable) != tt.unavailable {
				t.Errorf("%+v: List returned %v", tt, err)
			}
			if err := s.Delete(t.Context(), "a/b"); (err == nil) != tt.missing {
				t.Errorf("%+v: Delete returned %v", tt, err)
			}
		})
	}
}

func TestBrokenDownloadsAreResumed(t *testing.T) {
	for name, tt := range map[string]struct {
		size        int
		ignoreRange bool
	}{"ranges": {size: 50_000}, "a store without ranges": {size: 50_000, ignoreRange: true}, "an upload in parts": {size: 17 << 20}} {
		t.Run(name, func(t *testing.T) {
			bucket := faultbucket.New()
			broken := make(chan int, 100)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Range") != "" {
					broken <- bucket.Set(faultbucket.Faults{}).Broken
				}
				if tt.ignoreRange {
					r.Header.Del("Range")
				}
				bucket.ServeHTTP(w, r)
			}))
			defer server.Close()
			r := chain.Repository{Store: newStore(t, Config{Endpoint: server.URL})}
			content := make([]byte, tt.size)
			rand.Read(content)
			f, err := r.Write(t.Context(), chain.File{Cluster: "c", Timeline: "t", Kind: chain.Full}, content)
			if err != nil {
				t.Fatal(err)
			}
			bucket.Set(faultbucket.Faults{Break: 1})
			var got bytes.Buffer
			if err := r.Read(t.Context(), f, &got); err != nil || !bytes.Equal(got.Bytes(), content) {
				t.Fatalf("read %d of %d bytes: %v", got.Len(), len(content), err)
			}
			if len(broken) != 1 || <-broken != 1 {
				t.Error("the download was not broken and resumed exactly once")
			}
			rest, err := r.Store.Get(t.Context(), f.Name(), f.Size)
			if err != nil {
				t.Fatal(err)
			}
			defer rest.Close()
			if b, err := io.ReadAll(rest); err != nil || len(b) > 0 {
				t.Errorf("read %d bytes beyond the end: %v", len(b), err)
			}
		})
	}
}
