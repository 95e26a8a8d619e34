package frontend_test

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// submitter submits a task over its one connection. It never reconnects, so it fails if the master
// has closed that connection.
type submitter func(context.Context) error

func submitWithAll(t *testing.T, age string, clients map[string]submitter) {
	t.Helper()
	for name, submit := range clients {
		if err := submit(t.Context()); err != nil {
			t.Errorf("%s client, %s: %v", age, name, err)
		}
	}
}

// connectClients returns a client for each way in which a connection can authenticate, and so leave
// the budget for unauthenticated connections. Each client connects at its first submit, and
// disconnects when the test ends.
func (m *lockedMaster) connectClients(t *testing.T) map[string]submitter {
	direct := func(addr string) func() net.Conn { return func() net.Conn { return dial(t, addr) } }
	tunnelled := func(to string) func() net.Conn {
		return func() net.Conn {
			conn, err := tunnel.OverWebSocket(t.Context(), "https://"+m.Addrs.HTTP, anonymousTLSConfig(), to, 0)
			if err != nil {
				t.Fatalf("open a tunnel: %v", err)
			}
			t.Cleanup(func() { conn.Close() })
			return conn
		}
	}
	overGRPC := func(connect func() net.Conn, cfg *tls.Config, token string) submitter {
		return lazySubmitter(func() submitter { return grpcSubmitter(newSingleConnClient(t, connect(), cfg), token) })
	}
	overHTTP := func(connect func() net.Conn) submitter {
		return lazySubmitter(func() submitter { return httpSubmitter(connect(), m.token) })
	}
	return map[string]submitter{
		"gRPC with a certificate":             overGRPC(direct(m.Addrs.GRPC), m.root.Client(trust.GRPC), ""),
		"gRPC with a bearer":                  overGRPC(direct(m.Addrs.GRPC), anonymousTLSConfig(), m.token),
		"gRPC with a certificate in a tunnel": overGRPC(tunnelled(""), m.root.Client(trust.GRPC), ""),
		"HTTP with a bearer":                  overHTTP(direct(m.Addrs.HTTP)),
		"HTTP with a bearer in a tunnel":      overHTTP(tunnelled(m.Addrs.HTTP)),
		"Faktory with a password":             lazySubmitter(func() submitter { return faktorySubmitter(dial(t, m.Addrs.FWP), m.token) }),
	}
}

// lazySubmitter connects at the first submit, so that a client does not sit unauthenticated while
// the others submit.
func lazySubmitter(connect func() submitter) submitter {
	var submit submitter
	return func(ctx context.Context) error {
		if submit == nil {
			submit = connect()
		}
		return submit(ctx)
	}
}

func dial(t *testing.T, addr string) net.Conn {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// anonymousTLSConfig returns a client configuration without a certificate. It uses the key exchange
// that is fastest under the race detector.
func anonymousTLSConfig(protocols ...string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, NextProtos: protocols, CurvePreferences: []tls.CurveID{tls.X25519}}
}

// newSingleConnClient returns a gRPC client that uses conn and cannot reconnect.
func newSingleConnClient(t *testing.T, conn net.Conn, cfg *tls.Config) *grpc.ClientConn {
	var used atomic.Bool
	dialOnce := func(context.Context, string) (net.Conn, error) {
		if used.Swap(true) {
			return nil, errors.New("the master has closed the connection")
		}
		return conn, nil
	}
	client := must(grpc.NewClient("passthrough:///master", grpc.WithContextDialer(dialOnce), grpc.WithTransportCredentials(credentials.NewTLS(cfg))))
	t.Cleanup(func() { client.Close() })
	return client
}

func grpcSubmitter(conn *grpc.ClientConn, token string) submitter {
	return func(ctx context.Context) error {
		if token != "" {
			ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
		}
		request := &taskraftv1.SubmitTaskRequest{Task: &taskraftv1.TaskSpec{Queue: "q", Kind: "k"}}
		_, err := taskraftv1.NewTaskServiceClient(conn).SubmitTask(ctx, request)
		return err
	}
}

// httpSubmitter behaves like a proxy: its connection also carries anonymous requests.
func httpSubmitter(raw net.Conn, token string) submitter {
	conn := tls.Client(raw, anonymousTLSConfig())
	responses := bufio.NewReader(conn)
	const task = `{"queue": "q", "kind": "k"}`
	requests := []string{
		requestHead("POST", "/v1/tasks", "Authorization: Bearer "+token, "Content-Type: application/json", fmt.Sprint("Content-Length: ", len(task))) + task,
		requestHead("GET", "/livez"),
		requestHead("GET", "/livez", "Authorization: Bearer "+token),
	}
	return func(context.Context) error {
		for _, request := range requests {
			if _, err := io.WriteString(conn, request); err != nil {
				return err
			}
			resp, err := http.ReadResponse(responses, nil)
			if err != nil {
				return err
			}
			body, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode >= 300 {
				return fmt.Errorf("%s %s: %v", resp.Status, body, err)
			}
		}
		return nil
	}
}

func faktorySubmitter(raw net.Conn, password string) submitter {
	conn := tls.Client(raw, anonymousTLSConfig())
	replies := bufio.NewReader(conn)
	command := func(format string, args ...any) error {
		if _, err := fmt.Fprintf(conn, format+"\r\n", args...); err != nil {
			return err
		}
		reply, err := replies.ReadString('\n')
		if reply != "+OK\r\n" {
			return fmt.Errorf("reply %q: %v", reply, err)
		}
		return nil
	}
	greeted := false
	return func(context.Context) error {
		if !greeted {
			greeted = true
			line, _ := replies.ReadString('\n')
			var greeting struct{ S string }
			if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "+HI ")), &greeting); err != nil {
				return fmt.Errorf("greeting %q: %w", line, err)
			}
			if err := command(`HELLO {"v": 1, "pwdhash": "%x"}`, sha256.Sum256([]byte(password+greeting.S))); err != nil {
				return err
			}
		}
		return command(`PUSH {"jid": %q, "jobtype": "k", "queue": "q", "args": []}`, rand.Text())
	}
}
