package cli

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// fakeSubmitServer is a fake master that accepts tasks, deduplicates them by request id, and can
// lose the response to a call. Its tasks finish immediately, so their unique keys are free again.
type fakeSubmitServer struct {
	cluster *leaderconntest.Cluster

	mu               sync.Mutex
	kinds            []string // the kinds of the accepted tasks, in id order
	idsByRequestID   map[scopedKey]uint64
	takenUniqueKey   string // a unique key that another task holds
	rejectKind       string // a task of this kind is rejected
	loseResponseKind string // a call with a task of this kind loses its response; "" for none
	applyLostCall    bool   // the call with the lost response still takes effect
}

// scopedKey is a request id with the kind that it belongs to.
type scopedKey struct{ kind, id string }

func requestKey(t *taskraftv1.TaskSpec) scopedKey { return scopedKey{t.GetKind(), t.GetRequestId()} }

func newFakeSubmitServer(t *testing.T) *fakeSubmitServer {
	srv := &fakeSubmitServer{cluster: leaderconntest.New(t, 1), idsByRequestID: make(map[scopedKey]uint64)}
	srv.cluster.Call = srv.call
	srv.cluster.Lead(srv.cluster.Masters[0])
	return srv
}

func (srv *fakeSubmitServer) call(_ context.Context, _ *leaderconntest.Master, req proto.Message) (proto.Message, error) {
	many, ok := req.(*taskraftv1.SubmitTasksRequest)
	if !ok {
		return nil, leaderconntest.Status(codes.Unimplemented, reason.Internal, nil)
	}
	resp, lost, err := srv.submit(many.GetTasks())
	if lost {
		// the client cannot tell whether the call took effect
		return nil, leaderconntest.Status(codes.Internal, reason.Internal, nil)
	}
	if err != nil {
		return nil, err
	}
	resp.Position = srv.cluster.Position(1)
	return resp, nil
}

// submit adds all tasks or none, and reports whether the response is lost.
func (srv *fakeSubmitServer) submit(tasks []*taskraftv1.TaskSpec) (resp *taskraftv1.SubmitTasksResponse, lost bool, err error) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	lost = slices.ContainsFunc(tasks, func(t *taskraftv1.TaskSpec) bool { return t.GetKind() == srv.loseResponseKind })
	if err := srv.check(tasks); err != nil {
		return nil, false, err
	}
	if lost && !srv.applyLostCall {
		return nil, true, nil
	}
	resp = new(taskraftv1.SubmitTasksResponse)
	for _, t := range tasks {
		id, known := srv.idsByRequestID[requestKey(t)]
		if !known && (t.GetUniqueKey() == "" || t.GetUniqueKey() != srv.takenUniqueKey) {
			srv.kinds = append(srv.kinds, t.GetKind())
			id = uint64(len(srv.kinds))
			if t.GetRequestId() != "" {
				srv.idsByRequestID[requestKey(t)] = id
			}
		}
		resp.Ids = append(resp.Ids, id)
		resp.Existing = append(resp.Existing, known)
	}
	return resp, lost, nil
}

// check returns the error with which a real master would reject the tasks, or nil.
func (srv *fakeSubmitServer) check(tasks []*taskraftv1.TaskSpec) error {
	inCall := make(map[scopedKey]bool)
	for i, t := range tasks {
		item := map[string]string{"item": strconv.Itoa(i)}
		if t.GetKind() == srv.rejectKind {
			return leaderconntest.Status(codes.ResourceExhausted, reason.QueueFull, item)
		}
		if t.GetRequestId() == "" {
			continue
		}
		id, known := srv.idsByRequestID[requestKey(t)]
		differs := t.GetTimeout() != nil || (known && srv.kinds[id-1] != t.GetKind()) // the files of these tests set no timeout
		if (known || inCall[requestKey(t)]) && differs {
			item["id"] = strconv.FormatUint(id, 10)
			return leaderconntest.Status(codes.AlreadyExists, reason.RequestIDConflict, item)
		}
		inCall[requestKey(t)] = true
	}
	return nil
}

// update calls change with the server's lock held. Tests use it between two calls.
func (srv *fakeSubmitServer) update(change func()) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	change()
}

// taskLines returns a JSON Lines file of n tasks, and their kinds. The task on line 1 has the kind
// k1, and so on. more returns additional JSON keys for a line.
func taskLines(n int, more func(line int) string) (file string, kinds []string) {
	var b strings.Builder
	for line := 1; line <= n; line++ {
		kinds = append(kinds, fmt.Sprintf("k%d", line))
		fmt.Fprintf(&b, "{\"kind\":\"k%d\"%s}\n", line, more(line))
	}
	return b.String(), kinds
}

var continueFlagPattern = regexp.MustCompile(`--continue (\S+)`)

// If the response for a group of a file's tasks is lost, the command that the error suggests
// submits the missing tasks, and none twice. That still holds if the response for the same group is
// lost again.
func TestSubmitResumesAfterLostResponse(t *testing.T) {
	const group = 500
	own := func(line int) string { return fmt.Sprintf(`,"request_id":"own-%d"`, line) }
	unique := func(line int) string { return fmt.Sprintf(`,"unique_key":"key-%d"`, line) }
	first := func(n int, key func(int) string) func(int) string { // adds the key to the first n lines of each group
		return func(line int) string {
			if (line-1)%group < n {
				return key(line)
			}
			return ""
		}
	}
	large := func(int) string { return `,"text":"` + strings.Repeat("a", 60_000) + `"` }
	tests := []struct {
		name     string
		more     func(line int) string
		tasks    int
		lose     int    // the response for the group that contains this line is lost
		held     string // a unique key that another task holds
		done     int    // the number of tasks before that group
		position string // the start of the resume position in the error
	}{
		{"plain", first(0, own), 1100, 701, "", 500, "500+500@"},
		{"some with a request id", first(3, own), 1100, 701, "", 500, "500+500@"},
		{"all with a request id", own, 1100, 701, "", 500, "500+500@"},
		{"some with a unique key", first(3, unique), 1100, 701, "", 500, "500+500@"},
		{"all with a unique key", unique, 1100, 701, "", 500, "500+500@"},
		{"all with a unique key, the first is held", unique, 1100, 701, "key-501", 500, "500+500@"},
		{"full by bytes", large, 20, 9, "", 8, "8+8@"},
		{"a last group of one", large, 17, 17, "", 16, "16+1@"},
	}
	for _, tt := range tests {
		for _, apply := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, there %t", tt.name, apply), func(t *testing.T) {
				t.Parallel()
				file, want := taskLines(tt.tasks, tt.more)
				want = slices.DeleteFunc(want, func(kind string) bool { return tt.held != "" && "key-"+kind[1:] == tt.held })
				srv := newFakeSubmitServer(t)
				srv.loseResponseKind = fmt.Sprintf("k%d", tt.lose)
				srv.applyLostCall = apply
				srv.takenUniqueKey = tt.held
				args := []string{"submit", "-f", writeTempFile(t, "tasks.jsonl", file), "--masters", srv.cluster.Masters[0].Addr}
				broken := run(t, args...)
				broken.wantCode(t, exit.Error, fmt.Sprintf("%d tasks accepted", tt.done), fmt.Sprintf("tasks.jsonl:%d\n", tt.done), "--continue "+tt.position)
				position := continueFlagPattern.FindStringSubmatch(broken.errOut)[1]

				if !apply {
					srv.update(func() { srv.applyLostCall = true })
					run(t, append(args, "--continue", position)...).wantCode(t, exit.Error, "--continue "+position+"\n")
				}
				srv.update(func() { srv.loseResponseKind = "" })
				run(t, append(args, "--continue", position)...).wantCode(t, exit.OK)
				if !slices.Equal(srv.kinds, want) {
					t.Errorf("%d tasks, want each of %d once and in order", len(srv.kinds), len(want))
				}
				short := writeTempFile(t, "short.jsonl", `{"kind":"k"}`)
				run(t, "submit", "-f", short, "--masters", srv.cluster.Masters[0].Addr, "--continue", position).wantCode(t, exit.Usage, "the files have 1 task")
			})
		}
	}
}

// Resuming is rejected if the file has changed since the first submit.
func TestSubmitResumeRejectsChangedFile(t *testing.T) {
	srv := newFakeSubmitServer(t)
	id := strings.Repeat("A", 26)
	srv.kinds = []string{"other"}
	srv.idsByRequestID = map[scopedKey]uint64{{"k1", id}: 1}
	file, _ := taskLines(2, func(int) string { return "" })
	r := run(t, "submit", "-f", writeTempFile(t, "tasks.jsonl", file), "--masters", srv.cluster.Masters[0].Addr, "--continue", "0+2@"+id)
	r.wantCode(t, exit.Conflict, "tasks.jsonl:1: this task differs from the one submitted earlier", "  hint: run the command again with --continue 0+2@"+id)
	if len(srv.kinds) != 1 {
		t.Errorf("tasks %v, want no new one", srv.kinds)
	}
}

// The error names the line of a rejected task, even if groups are limited by bytes, or the last
// group has a single task.
func TestSubmitReportsLineOfRejectedTask(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	file, _ := taskLines(17, func(int) string { return `,"text":"` + strings.Repeat("a", 60_000) + `"` })
	for _, line := range []int{1, 8, 9, 10, 16, 17} {
		srv := newFakeSubmitServer(t)
		srv.rejectKind = fmt.Sprintf("k%d", line)
		r := run(t, "submit", "-f", writeTempFile(t, "tasks.jsonl", file), "--masters", srv.cluster.Masters[0].Addr)
		r.wantCode(t, exit.Error, fmt.Sprintf("tasks.jsonl:%d: ", line))
	}
}
