package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// dial connects to a master's port, over TLS if there is a token. It retries until the master
// listens.
func (tb *testbed) dial(ctx context.Context, service trust.Service, addr string) (net.Conn, error) {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if errors.Is(err, syscall.ECONNREFUSED) && sleep.For(ctx, thinkTime) == nil {
			continue
		}
		if err != nil || tb.credentials == nil {
			return conn, err
		}
		return tls.Client(conn, tb.credentials.Client(service)), nil
	}
}

// httpSubmitter submits as curl would, with an Idempotency-Key. It retries nothing.
type httpSubmitter struct{ client http.Client }

func newHTTPSubmitter(s *testbed) *httpSubmitter {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return s.dial(ctx, trust.HTTP, addr) }
	return &httpSubmitter{http.Client{Transport: &http.Transport{DialContext: dial}}}
}

func (h *httpSubmitter) submit(ctx context.Context, r *route) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+r.single.HTTP+"/v1/tasks", strings.NewReader(`{"kind": "`+taskKind+`"}`))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Idempotency-Key", rand.Text())
	resp, err := h.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}

func (h *httpSubmitter) close() error {
	h.client.CloseIdleConnections()
	return nil
}

// faktorySubmitter pushes jobs as a Faktory library does. It retries nothing.
type faktorySubmitter struct {
	bed   *testbed
	route *route // the route for which conn was opened
	conn  net.Conn
	in    *bufio.Reader
}

func (f *faktorySubmitter) submit(ctx context.Context, r *route) (err error) {
	if r != f.route {
		if err := f.close(); err != nil {
			return err
		}
		if f.conn, err = f.bed.dial(ctx, trust.Faktory, f.bed.faktoryAddrs[r.single.Name]); err != nil {
			return err
		}
		f.in = bufio.NewReader(f.conn)
		if err := errors.Join(f.exchange(ctx, ""), f.exchange(ctx, `HELLO {"v":2}`+"\r\n")); err != nil {
			return err
		}
		f.route = r
	}
	return f.exchange(ctx, `PUSH {"jid":"`+rand.Text()+`","jobtype":"`+taskKind+`","args":[]}`+"\r\n")
}

// exchange sends a command, which may be empty, and reads one reply.
func (f *faktorySubmitter) exchange(ctx context.Context, command string) error {
	conn := f.conn
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := io.WriteString(conn, command); err != nil {
		return err
	}
	reply, err := f.in.ReadString('\n')
	if err == nil && reply[0] != '+' {
		err = errors.New(strings.TrimSpace(reply))
	}
	return err
}

func (f *faktorySubmitter) close() error {
	if f.conn != nil {
		_ = f.conn.Close() // the cancellation at the end of a run may have closed it already
	}
	f.conn, f.route = nil, nil
	return nil
}
