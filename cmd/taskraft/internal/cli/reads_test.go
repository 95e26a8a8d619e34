package cli

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const staleWarning = "may be stale"

// newLaggingCluster returns a fake cluster of three masters. Only the leader has applied the entry
// that adds task 2 and the queue "new".
func newLaggingCluster(t *testing.T) *leaderconntest.Cluster {
	t.Helper()
	c := leaderconntest.New(t, 3)
	c.EveryMaster = func(req proto.Message) bool {
		read, ok := req.(interface{ GetConsistency() taskraftv1.Consistency })
		return !ok || read.GetConsistency() == taskraftv1.Consistency_STALE
	}
	c.Call = func(_ context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		position := c.Position(1)
		spec := &taskraftv1.TaskSpec{Queue: "old"}
		tasks := []*taskraftv1.Task{{Id: 1, Spec: spec}}
		queues := []*taskraftv1.Queue{{Name: "old"}}
		if c.Leads(m) {
			position = c.Position(2)
			tasks = []*taskraftv1.Task{{Id: 2, Spec: spec}, {Id: 1, Spec: spec}}
			queues = []*taskraftv1.Queue{{Name: "new"}, {Name: "old"}}
		}
		switch req := req.(type) {
		case *taskraftv1.ListTasksRequest:
			if strings.Contains(req.GetFilter(), "typo") {
				tasks = nil
			}
			return &taskraftv1.ListTasksResponse{Tasks: tasks, Position: position}, nil
		case *taskraftv1.GetTaskRequest:
			return &taskraftv1.GetTaskResponse{Task: tasks[0], Position: position}, nil
		case *taskraftv1.ListQueuesRequest:
			return &taskraftv1.ListQueuesResponse{Queues: queues, Position: position}, nil
		}
		return nil, status.Errorf(codes.Unimplemented, "the test expects no %T", req)
	}
	return c
}

// Each master is the leader in turn, so the master that a client contacts first is a follower at
// least twice.
func TestReadsAreFreshWithALeader(t *testing.T) {
	c := newLaggingCluster(t)
	env := []string{"TASKRAFT_MASTERS=" + strings.Join(c.Addrs(), ",")}
	for _, leader := range c.Masters {
		c.Lead(leader)
		for line, want := range map[string]string{"task list -o name": "2\n1\n", "archive export": `"id":"2"`} {
			r := runIn(t, env, "", strings.Fields(line)...)
			if r.code != exit.OK || !strings.Contains(r.out, want) || r.errOut != "" {
				t.Errorf("%s leads: %s: got %+v, want %q", leader.Name, line, r, want)
			}
		}
		if got := completions(t, env, "queue get "); !strings.HasPrefix(got, "new old") {
			t.Errorf("%s leads: the completions are %q", leader.Name, got)
		}
	}
}

func TestReadsWithoutALeader(t *testing.T) {
	c := newLaggingCluster(t)
	c.Lead(c.Masters[0]) // the followers still report it as the leader
	c.Masters[0].Kill()
	env := []string{"TASKRAFT_MASTERS=" + strings.Join(c.Addrs(), ",")}
	for _, tt := range []struct {
		line, out string
		code      int
		warnings  int
	}{
		{line: "task list -o name", out: "1\n", warnings: 1},
		{line: "task list --queue typo --call-timeout 1h", warnings: 1}, // the hint about the queue does not wait for a leader
		{line: "task get 1 --stale -o name", out: "1\n"},
		{line: "task get 1 --call-timeout 1s", code: exit.NoLeader},
	} {
		r := runIn(t, env, "", strings.Fields(tt.line)...)
		if r.code != tt.code || r.out != tt.out || strings.Count(r.errOut, staleWarning) != tt.warnings {
			t.Errorf("got %+v, want %+v", r, tt)
		}
	}
	if got := completions(t, env, "queue get "); !strings.HasPrefix(got, "old") {
		t.Errorf("the completions are %q", got)
	}
}
