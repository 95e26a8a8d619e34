package rpc_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A message that is small on the wire but would be huge in memory is rejected without being
// decoded.
func TestMessagesWithTooManyPartsAreRejected(t *testing.T) {
	m := startMaster(t)
	specs := slices.Repeat([]*spec{{}}, 1_000_000) // two bytes each on the wire
	_, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: specs})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "message")
	_, err = m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{OnSuccess: specs}}, grpc.UseCompressor(gzip.Name))
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "message")
	s, err := m.SubmitBatch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_ = s.Send(&taskraftv1.SubmitBatchRequest{Tasks: specs}) // CloseAndRecv returns the error
	_, err = s.CloseAndRecv()
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "message")
}

// Compressed requests are served like other requests, within the same limits.
func TestCompressedRequests(t *testing.T) {
	m := startMaster(t)
	zip := grpc.UseCompressor(gzip.Name)
	submit := func(payload int, o ...grpc.CallOption) error {
		_, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{Payload: make([]byte, payload)}}, o...)
		return err
	}
	if err := submit(60<<10, zip); err != nil {
		t.Errorf("a task: %v", err)
	}
	// The message shows that gRPC has left the decompression to the server.
	if err := submit(5<<20, zip); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "larger than max (4194304 bytes after decompression)") {
		t.Errorf("5 MiB in a few kilobytes: %v", err)
	}
	// Neither streams with small messages nor streams that have not sent a message yet block other
	// calls.
	for range 100 {
		if _, err := m.SubmitBatch(t.Context(), zip); err != nil {
			t.Fatal(err)
		}
		s, err := m.WatchLeader(t.Context(), &taskraftv1.WatchLeaderRequest{}, zip)
		if err == nil {
			_, err = s.Recv()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := submit(1, zip); err != nil {
		t.Errorf("beside 200 streams: %v", err)
	}
}
