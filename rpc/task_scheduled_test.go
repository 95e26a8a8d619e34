package rpc_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// submitRetryAndReminders fills the queue "reminders" with a retrying task, two delayed tasks and a
// ready one. It returns the filter for the retrying task's error group.
func submitRetryAndReminders(t *testing.T, m *testMaster) string {
	t.Helper()
	const queue, message = "reminders", "no answer"
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: queue})
	fence := pullTask(t, m, "mailer", 1, queue).GetFence()
	failure := &taskraftv1.Failure{Task: id, Fence: fence, Error: message, RetryAfter: durationpb.New(time.Hour)}
	if _, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{WorkerId: "mailer", BootId: "mailer-boot", Failure: failure}); err != nil {
		t.Fatal(err)
	}
	submit(t, m, &taskraftv1.TaskSpec{Queue: queue, Start: startAfter(time.Hour)})
	submit(t, m, &taskraftv1.TaskSpec{Queue: queue, Start: startAfter(time.Hour)})
	submit(t, m, &taskraftv1.TaskSpec{Queue: queue})
	return fmt.Sprintf("queue=%s scheduled_for=retry error=%016x", queue, fsm.GroupID(queue, "", message))
}

func TestDryRunCountsByReason(t *testing.T) {
	m := startMaster(t)
	byError := submitRetryAndReminders(t, m)
	all := &taskraftv1.ScheduledCounts{Delay: 2, Retry: 1}
	for filter, want := range map[string]*taskraftv1.ScheduledCounts{
		"queue=reminders":             all,
		"queue=reminders state=READY": nil,
		"scheduled_for=delay":         {Delay: 2},
		byError:                       {Retry: 1},
	} {
		got, err := m.CancelTasks(t.Context(), &taskraftv1.CancelTasksRequest{Filter: filter, ValidateOnly: true})
		if diff := cmp.Diff(want, got.GetScheduledFor(), protocmp.Transform()); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got):\n%s", filter, err, diff)
		}
	}
	purge, err := m.PurgeQueue(t.Context(), &taskraftv1.PurgeQueueRequest{Name: "reminders", ValidateOnly: true})
	if diff := cmp.Diff(all, purge.GetScheduledFor(), protocmp.Transform()); err != nil || diff != "" {
		t.Errorf("a purge: %v (-want +got):\n%s", err, diff)
	}
}

// A group's id is a hash of its error, so a filter by group could confirm a guess of that error.
func TestRetryingTasksOfAnErrorNeedTheReadRole(t *testing.T) {
	k := startKeyedMaster(t)
	byError := submitRetryAndReminders(t, k.testMaster)
	watcher := k.dialWithTokenCert(k.createToken("watcher", "watch:reminders"))
	reader := k.dialWithTokenCert(k.createToken("reader", "read:reminders"))

	list, err := watcher.ListTasks(t.Context(), &taskraftv1.ListTasksRequest{Filter: "scheduled_for=retry"})
	if err != nil || len(list.GetTasks()) != 1 || list.GetTasks()[0].GetError() != "" {
		t.Errorf("a watcher lists the retrying tasks: %v, %v; want one without its error", list, err)
	}
	_, err = watcher.ListTasks(t.Context(), &taskraftv1.ListTasksRequest{Filter: byError})
	wantStatus(t, err, codes.PermissionDenied, reason.NoRight, "")
	list, err = reader.ListTasks(t.Context(), &taskraftv1.ListTasksRequest{Filter: byError})
	if err != nil || len(list.GetTasks()) != 1 {
		t.Errorf("a reader lists the error's retrying tasks: %v, %v; want one", list, err)
	}
}
