package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// interruptedConn records submits. It loses its leadership during the first, and accepts the rest.
type interruptedConn struct {
	Conn
	submits []*taskraftv1.SubmitTaskRequest
}

func (c *interruptedConn) Invoke(_ context.Context, _ string, args, _ any, _ ...grpc.CallOption) error {
	c.submits = append(c.submits, proto.CloneOf(args.(*taskraftv1.SubmitTaskRequest)))
	if len(c.submits) == 1 {
		return statusError(codes.Unavailable, reason.OutcomeUnknown, "leadership lost")
	}
	return nil
}

// submitWithKey submits a task with the idempotency key "k" to a leader with an interruptedConn,
// and returns the messages of all tries.
func submitWithKey(t *testing.T, header http.Header) []*taskraftv1.SubmitTaskRequest {
	t.Helper()
	conn := new(interruptedConn)
	known := notify.NewValue(leader.Leader{Name: "n1", Self: true, Term: 1})
	h := New(Config{
		Conn: conn, Name: "n1", MaxPayload: 1 << 10, Leader: known.Get,
	})
	defer h.Close()
	r := httptest.NewRequest("POST", "/v1/tasks", strings.NewReader(`{"kind": "k"}`))
	r.Header = header
	r.Header.Set("Content-Type", mimeJSON)
	r.Header.Set("Idempotency-Key", "k")
	h.ServeHTTP(httptest.NewRecorder(), r)
	for _, submit := range conn.submits {
		if submit.GetTask().GetRequestId() != "k" {
			t.Errorf("the key is missing in %v", submit)
		}
	}
	return conn.submits
}

// A key can expire during a failover. Only the call id then keeps the
// retry from creating a second task.
func TestSubmitWithKeyIsRetriedWithItsCallID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tries := submitWithKey(t, http.Header{})
		if len(tries) != 2 || tries[0].GetCall() == nil {
			t.Fatalf("got %v, want two tries with a call id", tries)
		}
		want := proto.CloneOf(tries[0])
		want.Call.Repeat = true
		if !proto.Equal(tries[1], want) {
			t.Errorf("retried with %v, want %v", tries[1], want)
		}
	})
}

func TestForwardedSubmitWithKeyKeepsItsCallID(t *testing.T) {
	tries := submitWithKey(t, http.Header{
		forwardedHeader: {"n2"},
		callHeader:      {"0123456789abcdef0123456789abcdef 7 7"},
	})
	if len(tries) != 1 || tries[0].GetCall().GetSeq() != 7 {
		t.Errorf("got %v, want one try with the call number 7", tries)
	}
}
