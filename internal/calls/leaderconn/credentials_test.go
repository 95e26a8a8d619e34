package leaderconn

import (
	"encoding/pem"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestAProxyIsVerifiedByName(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	calls := grpc.NewServer()
	taskraftv1.RegisterClusterServiceServer(calls, leaderconntest.New(t, 1).Masters[0])
	proxy := httptest.NewUnstartedServer(calls) // its certificate covers 127.0.0.1, but not localhost
	proxy.EnableHTTP2 = true
	proxy.StartTLS()
	t.Cleanup(proxy.Close)
	proxyCA := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})

	for name, cas := range map[string][]byte{"its CA": proxyCA, "both CAs": append(key.Certificate(), proxyCA...)} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "ca.pem")
			if err := os.WriteFile(file, cas, 0o600); err != nil {
				t.Fatal(err)
			}
			connect := func(host string) *Tracker {
				creds, err := CredentialSource{Token: "eyJ9.e30." + strings.Repeat("s", 86), CAFile: file}.LoadCredentials("")
				if err != nil {
					t.Fatal(err)
				}
				tracker, err := New(Config{Masters: []string{strings.Replace(proxy.URL, "https://127.0.0.1", host, 1)}, Credentials: creds})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(tracker.Close)
				return tracker
			}
			tracker := connect("127.0.0.1")
			eventually(t, "the proxy answers", func() bool { return tracker.Unreachable() == nil })
			if _, err := callGetTask(t.Context(), connect("localhost").Do); !errors.Is(err, ErrNotTrusted) {
				t.Errorf("under another name: %v, want ErrNotTrusted", err)
			}
		})
	}
}
