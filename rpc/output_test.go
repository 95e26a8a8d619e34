package rpc_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

// runTaskWithOutput runs a task that writes text, unless text is empty. It returns the task's id
// and the limit on its output.
func runTaskWithOutput(t *testing.T, m *testMaster, spec *v1.TaskSpec, text, result string) (id, limit uint64) {
	t.Helper()
	id = submit(t, m, spec)
	w := fmt.Sprint("w", id)
	fence := pullTask(t, m, w, 1, spec.GetQueue()).GetFence()
	write := func(worker, text string) []*v1.OutputLimit {
		resp, err := m.WriteOutput(t.Context(), &v1.WriteOutputRequest{
			WorkerId: worker, BootId: worker + "-boot",
			Output: []*v1.OutputChunk{{Task: id, Fence: fence, Stream: v1.OutputStream_STDOUT, Data: []byte(text), End: true}},
		})
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetLimits()
	}
	if limits := write("stranger", "lies"); len(limits) > 0 {
		t.Fatalf("another worker gets %v", limits)
	}
	if text != "" {
		limit = write(w, text)[0].GetOffset()
	}
	complete(t, m, w, id, fence, result)
	return id, limit
}

// readOutput pages through the output of one attempt, three bytes at a time.
func readOutput(t *testing.T, m *testMaster, req *v1.ReadOutputRequest) (_ string, complete bool) {
	t.Helper()
	var text strings.Builder
	for req.PageSize = 3; ; {
		page, err := m.ReadOutput(t.Context(), req)
		if err != nil || len(page.GetAttempts()) != 1 || page.GetAttempts()[0].GetAttempt() != 1 {
			t.Fatalf("%v: %v, %v", req, page, err)
		}
		for _, c := range page.GetOutput() {
			text.Write(c.GetData())
		}
		req.PageToken = page.GetNextPageToken()
		if req.PageToken == "" {
			return text.String(), page.GetAttempts()[0].GetComplete()
		}
	}
}

func TestReadOutput(t *testing.T) {
	m := startMaster(t)
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: "none", Settings: &v1.QueueSettings{KeepOutput: new(uint64(0))}}); err != nil {
		t.Fatal(err)
	}
	command := &v1.TaskSpec{Queue: "q", Cmd: "true", CompleteOutput: true}
	for _, tt := range []struct {
		name                 string
		spec                 *v1.TaskSpec
		text, result, stored string
		limit                uint64
		complete             bool
	}{
		{"ordinary", &v1.TaskSpec{Queue: "q"}, "one two", "", "one two", 1 << 20, true},
		{"not kept", &v1.TaskSpec{Queue: "none"}, "one two", "", "", 0, false},
		{"complete", &v1.TaskSpec{Queue: "none", CompleteOutput: true}, "one two", "", "one two", 1 << 30, true},
		{"silent or lost", &v1.TaskSpec{Queue: "q"}, "", "", "", 0, false},
		{"silent", &v1.TaskSpec{Queue: "q", CompleteOutput: true}, "", "", "", 0, true},
		{"in the result", command, "", `{"stdout":"one ","stderr":"two"}`, "one two", 0, true},
		{"partly in the result", command, "", `{"stdout":"ne","stderr":"","stdout_truncated":true}`, "", 0, false},
	} {
		id, limit := runTaskWithOutput(t, m, tt.spec, tt.text, tt.result)
		got, complete := readOutput(t, m, &v1.ReadOutputRequest{Id: id, Consistency: v1.Consistency_STALE})
		if got != tt.stored || complete != tt.complete || limit != tt.limit {
			t.Errorf("%s: %q, complete %v, limit %d", tt.name, got, complete, limit)
		}
	}
	if got, _ := readOutput(t, m, &v1.ReadOutputRequest{Id: 2, Attempt: 1, Offset: 2}); got != "e two" {
		t.Errorf("from the leader's memory: %q", got)
	}
	for _, bad := range []*v1.ReadOutputRequest{{}, {Id: 1, Offset: 1}, {Id: 1, PageSize: -1}, {Id: 1, PageToken: "AAAA"}} {
		if _, err := m.ReadOutput(t.Context(), bad); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%v: %v", bad, err)
		}
	}
}

func TestOutputOfArchivedTasks(t *testing.T) {
	m := startMaster(t)
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: "q", Settings: &v1.QueueSettings{RetainCount: new(uint64(1))}}); err != nil {
		t.Fatal(err)
	}
	id, _ := runTaskWithOutput(t, m, &v1.TaskSpec{Queue: "q"}, "old", "")
	runTaskWithOutput(t, m, &v1.TaskSpec{Queue: "q"}, "new", "")
	stream, err := m.FollowTask(t.Context(), &v1.FollowTaskRequest{Id: id})
	if err != nil {
		t.Fatal(err)
	}
	if u, err := stream.Recv(); !u.GetDone() || len(u.GetOutput()) != 1 || string(u.GetOutput()[0].GetData()) != "old" {
		t.Errorf("followed: %v, %v", u, err)
	}
	if got, complete := readOutput(t, m, &v1.ReadOutputRequest{Id: id}); got != "old" || !complete || !slices.Contains(listIDs(t, m, "archived=true"), id) {
		t.Errorf("read: %q, complete %v", got, complete)
	}
	if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	if page, err := m.ReadOutput(t.Context(), &v1.ReadOutputRequest{Id: id}); status.Code(err) != codes.NotFound {
		t.Errorf("after its deletion: %v, %v", page, err)
	}
}

func TestSearchOutputNeedsRead(t *testing.T) {
	k := startKeyedMaster(t)
	for _, queue := range []string{"mail", "pay", "mail"} {
		runTaskWithOutput(t, k.testMaster, &v1.TaskSpec{Queue: queue}, "a hit\nmiss\nb hit", "")
	}
	m := k.dialWithTokenCert(k.createToken("reader", "read:mail", "watch"))
	var got []string
	for req := (&v1.SearchOutputRequest{Text: "hit", PageSize: 1}); ; {
		page, err := m.SearchOutput(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range page.GetLines() {
			got = append(got, fmt.Sprint(l.GetTask(), l.GetText()))
		}
		req.PageToken = page.GetNextPageToken()
		if req.PageToken == "" {
			break
		}
	}
	if want := []string{"3a hit", "3b hit", "1a hit", "1b hit"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSearchOutputWarnsOfGaps(t *testing.T) {
	m := startMaster(t)
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: "q", Settings: &v1.QueueSettings{KeepOutput: new(uint64(1024))}}); err != nil {
		t.Fatal(err)
	}
	id := submit(t, m, &v1.TaskSpec{Queue: "q"})
	fence := pullTask(t, m, "w", 1, "q").GetFence()
	for _, offset := range []uint64{0, 5000} {
		chunk := &v1.OutputChunk{Task: id, Fence: fence, Offset: offset, Stream: v1.OutputStream_STDOUT, Data: []byte("line\n")}
		if _, err := m.WriteOutput(t.Context(), &v1.WriteOutputRequest{WorkerId: "w", BootId: "w-boot", Output: []*v1.OutputChunk{chunk}}); err != nil {
			t.Fatal(err)
		}
		page, err := m.SearchOutput(t.Context(), &v1.SearchOutputRequest{Text: "absent"})
		if err != nil || strings.Contains(page.GetWarning(), "gaps") != (offset > 0) {
			t.Errorf("after a write at %d: %v, %v", offset, page, err)
		}
	}
}
