package rpc_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

// sdkRecvLimit accepts responses up to the size that the SDKs accept.
var sdkRecvLimit = grpc.MaxCallRecvMsgSize(16 << 20)

// pullWorkflow gets the next task of the queue q, as a worker that supports steps and blobs.
func pullWorkflow(t *testing.T, m *testMaster, seq uint64) *v1.Assignment {
	t.Helper()
	resp, err := m.RequestTask(blobAwareContext(t), &v1.RequestTaskRequest{
		WorkerId: "w", BootId: "b", Queues: []*v1.QueueWeight{{Queue: "q"}}, Steps: true, Max: 1, PollSeq: seq,
		Wait: durationpb.New(10 * time.Second), Ttl: durationpb.New(10 * time.Minute),
	}, sdkRecvLimit)
	if err != nil || len(resp.GetAssignments()) != 1 {
		t.Fatalf("poll %d: got %d tasks, %v", seq, len(resp.GetAssignments()), err)
	}
	return resp.GetAssignments()[0]
}

func paddedNumber(i, size int) string { return fmt.Sprintf("%0*d", size, i) }

// recordMany records the steps numbered from first up to, but not including, end. Each step's name
// and result is its number, padded to the given size.
func recordMany(t *testing.T, m *testMaster, a *v1.Assignment, first, end, nameSize, resultSize int) {
	t.Helper()
	for first < end {
		req := &v1.RecordStepsRequest{WorkerId: "w", BootId: "b"}
		for ; first < end && len(req.Steps) < 200; first++ {
			req.Steps = append(req.Steps, &v1.StepDone{Task: a.Task, Fence: a.Fence, Name: paddedNumber(first, nameSize), Result: []byte(paddedNumber(first, resultSize))})
		}
		resp, err := m.RecordSteps(t.Context(), req)
		if err != nil || resp.GetOutcomes()[len(req.Steps)-1] != v1.StepOutcome_STEP_RECORDED {
			t.Fatalf("record step %d: %v, %v", first, resp.GetOutcomes(), err)
		}
	}
}

// A client without support for bundles downloads each result by its own reference.
func TestBundledResultsCanBeDownloadedIndividually(t *testing.T) {
	const steps, size = 1100, 3000
	m := startMaster(t)
	archiveDead(t, m, "q", true)
	id := submit(t, m, &v1.TaskSpec{Queue: "q"})
	recordMany(t, m, pullWorkflow(t, m, 1), 0, steps, 4, size)
	check := func(where string) {
		for _, i := range []int{0, fsm.BlobChunk / size, fsm.ValuePartBytes / size, 1000} { // includes results that span two chunks or two parts
			want := []byte(paddedNumber(i, size))
			if got, err := download(t, m, id, 0, blobref.Of(want)); !bytes.Equal(got, want) {
				t.Errorf("step %d has %d bytes in the %s: %v", i, len(got), where, err)
			}
		}
	}
	check("table")
	_, err := download(t, m, submit(t, m, &v1.TaskSpec{}), 0, blobref.Of([]byte(paddedNumber(0, size))))
	wantStatus(t, err, codes.NotFound, reason.BlobGone, "")
	killWorkflow(t, m, id, 1)
	check("archive")
}

// killWorkflow permanently fails a running attempt of the queue q, and checks that its task is
// archived.
func killWorkflow(t *testing.T, m *testMaster, id, fence uint64) {
	t.Helper()
	if _, err := m.FailTask(t.Context(), &v1.FailTaskRequest{WorkerId: "w", BootId: "b", Failure: &v1.Failure{Task: id, Fence: fence, Error: "no", Permanent: true}}); err != nil {
		t.Fatal(err)
	}
	resp, err := m.GetTask(blobAwareContext(t), &v1.GetTaskRequest{Id: id}, sdkRecvLimit)
	if err != nil || !resp.GetTask().GetArchived() {
		t.Fatalf("task %d is not archived: %v", id, err)
	}
}

// A history that reaches all its limits at the same time still fits into one message.
func TestLargestHistoryFitsIntoAMessage(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const steps, bundled, nameSize = fsm.MaxSteps + 1000, fsm.MaxSteps + 950, 128
	m := startMaster(t)
	archiveDead(t, m, "q", true)
	id := submit(t, m, &v1.TaskSpec{Queue: "q", Payload: make([]byte, 64<<10)})
	first := pullWorkflow(t, m, 1)
	recordMany(t, m, first, 0, bundled, nameSize, 33)
	recordMany(t, m, first, bundled, steps, nameSize, 9000)

	signal := &v1.SignalTaskRequest{Id: id, Name: "row", Payload: make([]byte, fsm.MaxStepBytes/fsm.MaxSteps-len("row"))}
	var senders sync.WaitGroup
	for range 200 {
		senders.Go(func() {
			for range fsm.MaxSteps / 200 {
				if _, err := m.SignalTask(t.Context(), signal); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	senders.Wait()
	_, err := m.SignalTask(t.Context(), signal)
	wantStatus(t, err, codes.ResourceExhausted, reason.StepsFull, "")
	if !strings.Contains(err.Error(), "no room for this signal") {
		t.Errorf("the sender gets %v", err)
	}

	if _, err := m.FailTask(t.Context(), &v1.FailTaskRequest{WorkerId: "w", BootId: "b", Failure: &v1.Failure{Task: id, Fence: first.Fence, Error: "again"}}); err != nil {
		t.Fatal(err)
	}
	second := pullWorkflow(t, m, 2)
	// The rest of the 16 MiB is for a payload, a result and callbacks of the maximum size, and for
	// one signal beyond the limit.
	if size := proto.Size(second); len(second.GetSteps()) != steps+fsm.MaxSteps || size > 12<<20 {
		t.Errorf("the assignment has %d steps and %d bytes", len(second.GetSteps()), size)
	}
	killWorkflow(t, m, id, second.Fence)
}
