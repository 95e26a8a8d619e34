package rpc_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The stream of a worker that sends a goodbye closes with OK, although closing the session also
// stops the server's send loop with an error.
func TestGoodbyeClosesStreamWithoutError(t *testing.T) {
	m := startMaster(t)
	bad := 0
	for i := range 100 {
		stream, err := taskraftv1.NewWorkerServiceClient(m.conn).Work(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, msg := range []*taskraftv1.WorkerMessage{
			{Attach: &taskraftv1.Attach{WorkerId: fmt.Sprint("w", i), BootId: "b", Slots: 1, Queues: []*taskraftv1.QueueWeight{{Queue: "default"}}}},
			{Goodbye: true},
		} {
			if err := stream.Send(msg); err != nil {
				t.Fatal(err)
			}
		}
		for err == nil {
			_, err = stream.Recv()
		}
		if !errors.Is(err, io.EOF) {
			bad++
			t.Log(err)
		}
	}
	if bad > 0 {
		t.Errorf("%d of 100 ended with an error", bad)
	}
}
