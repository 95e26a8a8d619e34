package rpc_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func accountSpec() *v1.TaskSpec {
	return &v1.TaskSpec{Queue: "accounts", UniqueKey: "ada", UniqueUntil: v1.UniqueUntil_UNIQUE_UNTIL_RESOLVED}
}

// deposit signals the account, and starts it if no task holds its key.
func deposit(t *testing.T, m *testMaster) (*v1.SignalTaskResponse, error) {
	return m.SignalTask(t.Context(), &v1.SignalTaskRequest{Name: "deposit", UniqueKey: "ada", Start: accountSpec()})
}

// checkKeyHeldByDeadTask checks that every way to use the account's key is rejected, with the
// remedies.
func checkKeyHeldByDeadTask(t *testing.T, m *testMaster, holder uint64) {
	t.Helper()
	_, submitErr := m.SubmitTask(t.Context(), &v1.SubmitTaskRequest{Task: accountSpec()})
	_, signalErr := m.SignalTask(t.Context(), &v1.SignalTaskRequest{Name: "deposit", UniqueKey: "ada"})
	_, startErr := deposit(t, m)
	_, askErr := m.AskTask(t.Context(), &v1.AskTaskRequest{Name: "balance", UniqueKey: "ada", RequestId: "r", Start: accountSpec()})
	for call, err := range map[string]error{"submit": submitErr, "signal": signalErr, "signal with start": startErr, "ask": askErr} {
		if errorReason(err) != reason.UniqueKeyTaken || !strings.Contains(err.Error(), fmt.Sprint("task retry ", holder)) {
			t.Errorf("%s: got %v, want UNIQUE_KEY_TAKEN with the remedies", call, err)
		}
	}
}

// Neither the archive nor a restore takes the key from a dead task.
func TestDeadTaskKeepsKeyUntilRetried(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "accounts", true)
	id := submitKilled(t, m, accountSpec())
	other := submitKilled(t, m, &v1.TaskSpec{Queue: "accounts"})
	if !mustGetTask(t, m, other).GetArchived() || mustGetTask(t, m, id).GetArchived() {
		t.Fatal("retention must archive only the task without a key")
	}
	checkKeyHeldByDeadTask(t, m, id)

	m = startMaster(t).restore(t, m.backup(t), cluster.RestoreID{1})
	checkKeyHeldByDeadTask(t, m, id)
	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	if resp, err := deposit(t, m); resp.GetId() != id || resp.GetStarted() {
		t.Errorf("got %v, %v, want a signal to task %d", resp, err, id)
	}
}

func TestDeletingDeadTaskFreesKey(t *testing.T) {
	for name, discard := range map[string]func(*testMaster, uint64) error{
		"the task": func(m *testMaster, id uint64) error {
			_, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id})
			return err
		},
		"its queue": func(m *testMaster, _ uint64) error {
			_, err := m.DeleteQueue(t.Context(), &v1.DeleteQueueRequest{Name: "accounts", Records: true})
			return err
		},
	} {
		m := startMaster(t)
		if err := discard(m, submitKilled(t, m, accountSpec())); err != nil {
			t.Fatalf("deleting %s: %v", name, err)
		}
		if resp, err := deposit(t, m); !resp.GetStarted() {
			t.Errorf("after deleting %s: got %v, %v, want a new task", name, resp, err)
		}
	}
}
