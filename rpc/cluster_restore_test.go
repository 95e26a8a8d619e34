package rpc_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func (m *master) submitNumbered(t *testing.T, call *taskraftv1.Call) uint64 {
	t.Helper()
	resp, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Call: call, Task: &taskraftv1.TaskSpec{Kind: "k"}})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetId()
}

func (m *master) backup(t *testing.T) []byte {
	t.Helper()
	var file bytes.Buffer
	if _, err := m.node.Backup(t.Context(), 0, &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func (m *master) restore(t *testing.T, file []byte) *master {
	t.Helper()
	if _, err := m.node.Restore(t.Context(), bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	return m
}

// Whoever waits for a position of the old log gets an error, also if it began to wait before the restore.
func TestRestoreEndsWaitsForTheOldLog(t *testing.T) {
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
	m.restore(t, m.backup(t))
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
	if got, _ := readAll(t, m, &taskraftv1.WatchEventsRequest{Task: id, Once: true}); len(got) != 1 {
		t.Errorf("the events of a new task: %v", got)
	}
}
