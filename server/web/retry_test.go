package web_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/api"
)

// interceptedConn is a connection to a master's API that runs each unary call inside the function
// around.
type interceptedConn struct {
	api.Conn
	around func(call func() error) error
}

func (c interceptedConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return c.around(func() error { return c.Conn.Invoke(ctx, method, args, reply, opts...) })
}

func newRejection(code codes.Code, errReason string) error {
	st, _ := status.New(code, errReason).WithDetails(&errdetails.ErrorInfo{Reason: errReason, Domain: reason.Domain})
	return st.Err()
}

// startEdge serves the API of m on another port, with a handler that sees the given leader.
func (m *testMaster) startEdge(t *testing.T, l leader.Leader, around func(func() error) error) *testMaster {
	h := api.New(api.Config{
		Conn: interceptedConn{m.conn.(api.Conn), around}, Name: "edge",
		Leader: func() (leader.Leader, <-chan struct{}) { return l, nil },
	})
	server := httptest.NewServer(h)
	t.Cleanup(func() {
		h.Close()
		server.Close()
	})
	return &testMaster{t: t, addr: server.Listener.Addr().String()}
}

// A submit without an idempotency key survives the loss of its leader, and creates one task (S3).
func TestInterruptedSubmitIsRetried(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	type try = func(call func() error) error
	passes := func(call func() error) error { return call() }
	lost := func(func() error) error { return newRejection(codes.Aborted, reason.OutcomeUnknown) }
	applied := func(call func() error) error { _ = call(); return lost(nil) }
	hangsUp := func(call func() error) error { _ = call(); panic(http.ErrAbortHandler) }
	overloaded := func(func() error) error { return newRejection(codes.ResourceExhausted, reason.Overloaded) }
	for name, tt := range map[string]struct {
		forwarded bool
		tries     []try
		status    int
	}{
		"lost":                         {false, []try{lost, passes}, 201},
		"applied":                      {false, []try{applied, applied, passes}, 201},
		"repeat rejected":              {false, []try{applied, overloaded}, 504},
		"forwarded, lost":              {true, []try{lost, passes}, 201},
		"forwarded, applied":           {true, []try{applied, passes}, 201},
		"forwarded, connection closed": {true, []try{hangsUp, passes}, 201},
		"forwarded, repeat rejected":   {true, []try{applied, overloaded}, 504},
	} {
		t.Run(name, func(t *testing.T) {
			var n atomic.Int32
			tries := append([]try{overloaded}, tt.tries...) // the first call number never reaches the state machine
			edge := m.startEdge(t, leader.Leader{Name: "n1", Self: true}, func(call func() error) error { return tries[n.Add(1)-1](call) })
			if tt.forwarded {
				edge = m.startEdge(t, leader.Leader{Name: "n1", HTTP: edge.addr}, func(func() error) error {
					return newRejection(codes.FailedPrecondition, reason.NotLeader)
				})
			}
			before := m.node.Status().Tasks
			edge.wantStatus(429, "POST", "/v1/tasks", `{"kind": "k"}`)
			edge.wantStatus(tt.status, "POST", "/v1/tasks", `{"kind": "k", "delay": "5m", "labels": {"a": "1", "b": "2"}}`)
			if created := m.node.Status().Tasks - before; created != 1 {
				t.Error(invariant.Violation("S3", "%d tasks were created", created))
			}
		})
	}
	events := string(m.wantStatus(200, "GET", "/v1/events?types=created", "").raw)
	if strings.Count(events, `"client:127.0.0.1`) != m.node.Status().Tasks {
		t.Errorf("want the callers' addresses in %s", events)
	}
}
