package client_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
)

// A client with a key or a token never falls back to plaintext, and reports the mismatch
// immediately.
func TestClientWithCredentialRejectsPlaintextMaster(t *testing.T) {
	m := tasktest.Start(t)
	key := filepath.Join(t.TempDir(), "key")
	if _, err := trust.WriteKey(key); err != nil {
		t.Fatal(err)
	}
	for want, cfg := range map[string]client.Config{
		"uses plaintext, but the cluster key requires TLS": {ClusterKeyFile: key},
		"uses plaintext, but the token requires TLS":       {Token: trust.NewToken(trust.Pin{1})},
	} {
		cfg.Masters = m.Addrs()
		c, err := client.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = c.Submit(ctx, client.Task{Queue: "mail"})
		if !errors.Is(err, client.ErrNotTrusted) || errors.Is(err, client.ErrNoLeader) || !strings.Contains(err.Error(), m.Addrs()[0]+" "+want) {
			t.Errorf("got %v, want ErrNotTrusted and that it %s", err, want)
		}
	}
}

// Authentication and permission errors fail a call without a retry, whatever their reason code, and
// match different sentinel errors.
func TestAuthErrorsAreNotRetried(t *testing.T) {
	masters := leaderconntest.New(t, 1)
	masters.Lead(masters.Masters[0])
	responses := map[uint64]error{
		1: leaderconntest.Status(codes.Unauthenticated, "ONE_TO_COME", nil), 2: leaderconntest.Status(codes.PermissionDenied, "ANOTHER", nil),
		3: status.Error(codes.Unauthenticated, "no"), 4: status.Error(codes.PermissionDenied, "no"),
	}
	var calls atomic.Int32
	masters.Call = func(_ context.Context, _ *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		calls.Add(1)
		return nil, responses[req.(*taskraftv1.GetTaskRequest).GetId()]
	}
	c, err := client.New(client.Config{Masters: masters.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for id := range responses {
		calls.Store(0)
		_, err := c.Get(t.Context(), id)
		unauthenticated := id%2 == 1
		if errors.Is(err, client.ErrNotTrusted) != unauthenticated || errors.Is(err, client.ErrNotAllowed) == unauthenticated || calls.Load() != 1 {
			t.Errorf("%v: got %v after %d calls", responses[id], err, calls.Load())
		}
	}
}

func TestMissingKeyFileIsRejected(t *testing.T) {
	if _, err := client.New(client.Config{Masters: []string{"127.0.0.1:1"}, ClusterKeyFile: filepath.Join(t.TempDir(), "none")}); err == nil {
		t.Error("a client without the key that it should have")
	}
}
