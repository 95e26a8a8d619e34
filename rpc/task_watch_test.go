package rpc_test

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskWatch is a WatchTasks stream with helpers that fail the test on an error.
type taskWatch struct {
	t *testing.T
	taskraftv1.TaskService_WatchTasksClient
}

func startWatch(t *testing.T, m *testMaster) *taskWatch {
	t.Helper()
	stream, err := m.WatchTasks(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	w := &taskWatch{t, stream}
	if first := w.mustRecv(); len(first.GetEnded()) != 0 || first.GetPosition().GetIndex() == 0 {
		t.Fatalf("the first response is %v", first)
	}
	return w
}

func (w *taskWatch) mustSend(req *taskraftv1.WatchTasksRequest) {
	w.t.Helper()
	if err := w.Send(req); err != nil {
		w.t.Fatal(err)
	}
}

func (w *taskWatch) mustRecv() *taskraftv1.WatchTasksResponse {
	w.t.Helper()
	resp, err := w.Recv()
	if err != nil {
		w.t.Fatal(err)
	}
	return resp
}

func TestWatchTasks(t *testing.T) {
	m := startMaster(t)
	ended := submit(t, m, &taskraftv1.TaskSpec{Queue: "q", Payload: []byte("hello")})
	a := pullTask(t, m, "w1", 1, "q")
	complete(t, m, "w1", ended, a.GetFence(), "HELLO")
	deleted := submit(t, m, &taskraftv1.TaskSpec{Queue: "deleted"})
	b := pullTask(t, m, "w2", 1, "deleted")
	complete(t, m, "w2", deleted, b.GetFence(), "")
	if _, err := m.DeleteTask(t.Context(), &taskraftv1.DeleteTaskRequest{Id: deleted}); err != nil {
		t.Fatal(err)
	}
	waiting := submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
	left := submit(t, m, &taskraftv1.TaskSpec{Queue: "left"})

	// A task that has already finished is sent immediately, and only once even if it is requested
	// twice.
	w := startWatch(t, m)
	w.mustSend(&taskraftv1.WatchTasksRequest{Ids: []uint64{ended, ended, deleted, 1 << 60, waiting, left}})
	var got taskraftv1.WatchTasksResponse
	for len(got.GetEnded())+len(got.GetForgotten())+len(got.GetUnknown()) < 3 {
		resp := w.mustRecv()
		got.Ended = append(got.GetEnded(), resp.GetEnded()...)
		got.Forgotten = append(got.GetForgotten(), resp.GetForgotten()...)
		got.Unknown = append(got.GetUnknown(), resp.GetUnknown()...)
	}
	if len(got.GetEnded()) != 1 || got.GetEnded()[0].GetId() != ended || string(got.GetEnded()[0].GetResult()) != "HELLO" || len(got.GetEnded()[0].GetSpec().GetPayload()) != 0 {
		t.Errorf("ended %v, want task %d with its result and without its payload", got.GetEnded(), ended)
	}
	if !slices.Equal(got.GetForgotten(), []uint64{deleted}) || !slices.Equal(got.GetUnknown(), []uint64{1 << 60}) {
		t.Errorf("forgotten %v, unknown %v", got.GetForgotten(), got.GetUnknown())
	}

	// A task that the caller no longer watches is not sent.
	w.mustSend(&taskraftv1.WatchTasksRequest{Forget: []uint64{left}})
	w.mustSend(&taskraftv1.WatchTasksRequest{Ids: []uint64{1 << 61}})
	if resp := w.mustRecv(); !slices.Equal(resp.GetUnknown(), []uint64{1 << 61}) {
		t.Fatalf("got %v", resp)
	}
	c := pullTask(t, m, "w3", 1, "left")
	complete(t, m, "w3", left, c.GetFence(), "")
	d := pullTask(t, m, "w1", 2, "q")
	complete(t, m, "w1", waiting, d.GetFence(), "later")
	if resp := w.mustRecv(); len(resp.GetEnded()) != 1 || resp.GetEnded()[0].GetId() != waiting || string(resp.GetEnded()[0].GetResult()) != "later" || resp.GetPosition().GetIndex() == 0 {
		t.Errorf("got %v, want task %d", resp, waiting)
	}
	if err := w.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if resp, err := w.Recv(); err == nil {
		t.Errorf("got %v after the end", resp)
	}
}

func TestWatchTasksLimits(t *testing.T) {
	m := startMaster(t)
	w := startWatch(t, m)
	w.mustSend(&taskraftv1.WatchTasksRequest{Ids: []uint64{0}})
	_, err := w.Recv()
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "ids")
	w = startWatch(t, m)
	w.mustSend(&taskraftv1.WatchTasksRequest{Ids: make([]uint64, 10_001)})
	_, err = w.Recv()
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "ids")

	var ids []uint64
	for len(ids) <= leader.MaxWatched {
		resp, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: thousandSpecs()})
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, resp.GetIds()...)
	}
	w = startWatch(t, m)
	for chunk := range slices.Chunk(ids, 10_000) {
		if w.Send(&taskraftv1.WatchTasksRequest{Ids: chunk}) != nil {
			break // the server has already rejected the stream
		}
	}
	_, err = w.Recv()
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "ids")
}

func thousandSpecs() []*taskraftv1.TaskSpec {
	specs := make([]*taskraftv1.TaskSpec, 1000)
	for i := range specs {
		specs[i] = &taskraftv1.TaskSpec{}
	}
	return specs
}
