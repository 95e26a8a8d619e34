package api

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// acceptingConn responds to every call as to a submit that was accepted.
type acceptingConn struct{ Conn }

func (acceptingConn) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	if many, ok := reply.(*taskraftv1.SubmitTasksResponse); ok {
		many.Ids = make([]uint64, 64)
		return nil
	}
	proto.Merge(reply.(proto.Message), &taskraftv1.SubmitTaskResponse{
		Id: 1042, Position: &taskraftv1.Position{ClusterId: "06a978840a047d59", Term: 2, Index: 120_331},
	})
	return nil
}

// BenchmarkPost measures POST /v1/tasks without a state machine behind it.
func BenchmarkPost(b *testing.B) {
	benchmarkPost(b, "/v1/tasks", `{"cmd": "touch test.txt"}`)
}

// BenchmarkPostShorthand posts a body that is not in protobuf's JSON mapping.
func BenchmarkPostShorthand(b *testing.B) {
	benchmarkPost(b, "/v1/tasks", `{"kind": "send", "payload": {"to": "ann@example.org"}, "timeout": "5m"}`)
}

// BenchmarkPost64 posts 64 tasks in one request, as an SDK does for concurrent submits.
func BenchmarkPost64(b *testing.B) {
	const task = `{"queue":"default","kind":"send","payload":"eyJ0byI6ImFubkBleGFtcGxlLm9yZyJ9","content_type":"application/json"}`
	benchmarkPost(b, "/v1/tasks:batch", `{"tasks":[`+strings.Repeat(task+",", 63)+task+`]}`)
}

func benchmarkPost(b *testing.B, path, body string) {
	h := New(Config{
		Conn: acceptingConn{}, Name: "n1", MaxPayload: 64 << 10,
		Leader: func() (leader.Leader, <-chan struct{}) {
			return leader.Leader{Name: "n1", HTTP: "127.0.0.1:7402", Self: true}, nil
		},
	})
	defer h.Close()
	b.ReportAllocs()
	for b.Loop() {
		r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != http.StatusCreated {
			text, _ := io.ReadAll(w.Body)
			b.Fatalf("%d: %s", w.Code, text)
		}
	}
}
