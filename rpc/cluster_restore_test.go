package rpc_test

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func (m *testMaster) submitNumbered(t *testing.T, call *taskraftv1.Call) uint64 {
	t.Helper()
	resp, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Call: call, Task: &taskraftv1.TaskSpec{Kind: "k"}})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetId()
}

func (m *testMaster) backup(t *testing.T) []byte {
	t.Helper()
	var file bytes.Buffer
	if _, err := m.node.Backup(t.Context(), 0, &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func (m *testMaster) restore(t *testing.T, file []byte, id cluster.RestoreID) *testMaster {
	t.Helper()
	if _, err := m.node.RestoreWith(t.Context(), bytes.NewReader(file), cluster.RestoreOptions{ID: id}); err != nil {
		t.Fatal(err)
	}
	return m
}

// A call that waits for a position of the old log gets an error, even if it started to wait before
// the restore.
func TestRestoreFailsWaitsForOldLogPositions(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	m := startMaster(t)
	stream, err := m.WatchEvents(ctx, &taskraftv1.WatchEventsRequest{Since: "30.1"})
	if err == nil {
		_, err = stream.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	m.restore(t, m.backup(t), cluster.RestoreID{1})
	for err == nil {
		_, err = stream.Recv()
	}
	_, listErr := m.ListEvents(ctx, &taskraftv1.ListEventsRequest{Since: "5000"})
	_, readErr := m.ListQueues(ctx, &taskraftv1.ListQueuesRequest{MinIndex: 5000})
	for name, err := range map[string]error{"stream": err, "index": listErr, "min_index": readErr} {
		if leaderconn.Reason(err) != reason.Compacted {
			t.Errorf("%s: %v", name, err)
		}
	}
	id := m.submitNumbered(t, nil)
	if got, _ := readAllEvents(t, m, &taskraftv1.WatchEventsRequest{Task: id, Once: true}); len(got) != 1 {
		t.Errorf("the events of a new task: %v", got)
	}
}

// The ids, cursors and call numbers of a lost cluster mean nothing in its successor, even if both
// were restored from the same backup.
func TestRestoredClusterDoesNotReuseIDs(t *testing.T) {
	m := startMaster(t)
	m.submitNumbered(t, nil)
	file := m.backup(t)
	for round := range uint64(2) {
		call := &taskraftv1.Call{ClientId: make([]byte, 16), Seq: 5 + 2*round, AckedBelow: 5}
		lost := m.submitNumbered(t, call)
		_, cursor := readAllEvents(t, m, &taskraftv1.WatchEventsRequest{Once: true})

		m = startMaster(t).restore(t, file, cluster.RestoreID{byte(1 + round)})
		call.Seq, call.Repeat = call.Seq+1, true
		id := m.submitNumbered(t, call)
		if again := m.submitNumbered(t, call); id <= lost || again != id {
			t.Error(invariant.Violation("S3", "after task %d, a call got id %d and its retry %d", lost, id, again))
		}
		_, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: lost})
		if leaderconn.Reason(err) != reason.TaskNotFound || !strings.Contains(err.Error(), "restored") {
			t.Errorf("the lost task: %v", err)
		}
		_, err = m.ListEvents(t.Context(), &taskraftv1.ListEventsRequest{Since: cursor})
		if leaderconn.Reason(err) != reason.Compacted || !strings.Contains(err.Error(), "restore") {
			t.Errorf("the old cursor %s: %v", cursor, err)
		}
		next := m.submitNumbered(t, nil)
		own, _ := readAllEvents(t, m, &taskraftv1.WatchEventsRequest{Task: id, Once: true})
		rest, _ := readAllEvents(t, m, &taskraftv1.WatchEventsRequest{Since: own[0].GetCursor(), Types: []string{"created"}, Once: true})
		if len(rest) != 1 || rest[0].GetTask() != next {
			t.Errorf("the events after %s: %v", own[0].GetCursor(), rest)
		}
	}
}
