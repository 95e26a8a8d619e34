package rpc_test

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func newTestCredentials(t *testing.T, role trust.Role, keys ...*trust.Key) *trust.Credentials {
	t.Helper()
	if len(keys) == 0 {
		k, err := trust.ParseKey(trust.NewKey())
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, k)
	}
	p, err := trust.FromKeys(keys, role, "test")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A locked master's gRPC port gives each kind of client the right response, even while hundreds of
// silent connections are open.
func TestLockedPortAcceptsOnlyClusterKey(t *testing.T) {
	m := startMaster(t)
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	negotiator := trust.NewNegotiator(newTestCredentials(t, trust.Master, key), false)
	cfg := rpc.DefaultConfig()
	cfg.Logger, cfg.Negotiator = slog.New(slog.DiscardHandler), negotiator
	server, edge := rpc.NewServer(m.node, cfg), listen(t)
	served := make(chan error, 1)
	go func() { served <- server.Serve(edge) }()
	t.Cleanup(func() {
		server.Close()
		<-served
	})
	stranger := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	for range 600 {
		c, err := stranger.Dial("tcp", edge.Addr().String())
		if err != nil {
			t.Skipf("no second loopback address: %v", err)
		}
		defer c.Close()
	}
	old := newTestCredentials(t, trust.Root, key).Client(trust.GRPC)
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	for _, c := range []struct {
		name  string
		creds credentials.TransportCredentials
		code  codes.Code
		why   string
	}{
		{"root", credentials.NewTLS(newTestCredentials(t, trust.Root, key).Client(trust.GRPC)), codes.OK, ""},
		{"plain text", insecure.NewCredentials(), codes.Unauthenticated, reason.TLSOnly},
		{"TLS 1.2", credentials.NewTLS(old), codes.Unavailable, ""},
		{"another key", credentials.NewTLS(newTestCredentials(t, trust.Root).Client(trust.GRPC)), codes.Unavailable, ""},
		{"no certificate", credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}), codes.Unauthenticated, reason.NoClusterKey},
	} {
		conn, err := grpc.NewClient(edge.Addr().String(), grpc.WithTransportCredentials(c.creds))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		_, err = taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
		if status.Code(err) != c.code {
			t.Errorf("%s: %v, want %s", c.name, err, c.code)
		}
		if c.why != "" {
			wantStatus(t, err, c.code, c.why, "")
		}
		cancel()
		conn.Close()
	}
}
