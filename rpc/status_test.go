package rpc_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A client that accepts only 8 KiB of headers can receive every validation error.
func TestValidationErrorsFitIntoHeaders(t *testing.T) {
	m := startMaster(t)
	conn, err := grpc.NewClient(m.conn.Target(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithMaxHeaderListSize(8<<10))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, c := range []struct {
		name        string
		tasks       int
		of          func(i int) *spec
		least, most int // bounds on the violations that are listed
		violations  int // the total
	}{
		{"one", 1, func(int) *spec { return &spec{Queue: "No"} }, 1, 1, 1},
		{"ten", 10, func(int) *spec { return &spec{Queue: "No"} }, 10, 10, 10},
		{"a thousand", 1000, func(int) *spec { return &spec{Queue: "No"} }, 10, 10, 1000},
		{"long ones", 500, func(int) *spec {
			return &spec{Queue: strings.Repeat("\x01", 200), Kind: strings.Repeat("\x02", 100)}
		}, 3, 10, 1000},
		{"a cycle", 1000, func(i int) *spec { return &spec{AfterItems: []uint32{uint32((i + 1) % 1000)}} }, 1, 1, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			req := &taskraftv1.SubmitTasksRequest{}
			for i := range c.tasks {
				req.Tasks = append(req.Tasks, c.of(i))
			}
			_, err := taskraftv1.NewTaskServiceClient(conn).SubmitTasks(t.Context(), req)
			wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, firstField(err))
			listed, more := 0, "0"
			for _, d := range status.Convert(err).Details() {
				switch d := d.(type) {
				case *errdetails.BadRequest:
					listed = len(d.GetFieldViolations())
				case *errdetails.ErrorInfo:
					if n, ok := d.GetMetadata()["more"]; ok {
						more = n
					}
				}
			}
			if listed < c.least || listed > c.most || more != fmt.Sprint(c.violations-listed) {
				t.Errorf("%d are listed and %s more, of %d", listed, more, c.violations)
			}
			if text := fmt.Sprintf("and %s more", more); more != "0" && !strings.HasSuffix(status.Convert(err).Message(), text) {
				t.Errorf("the message does not end with %q: %v", text, err)
			}
		})
	}
}

func firstField(err error) string {
	for _, d := range status.Convert(err).Details() {
		if b, ok := d.(*errdetails.BadRequest); ok {
			return b.GetFieldViolations()[0].GetField()
		}
	}
	return ""
}
