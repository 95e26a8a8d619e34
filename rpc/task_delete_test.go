package rpc_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestDeletionReachesAllDescendants(t *testing.T) {
	complete := func(t *testing.T, m *testMaster, queue string, a *v1.Assignment) {
		done := &v1.Completion{Task: a.GetTask(), Fence: a.GetFence()}
		if _, err := m.CompleteTask(t.Context(), &v1.CompleteTaskRequest{WorkerId: queue, BootId: queue + "-boot", Completion: done}); err != nil {
			t.Fatal(err)
		}
	}
	for name, end := range map[string]func(t *testing.T, m *testMaster, a *v1.Assignment){
		"succeeded": func(t *testing.T, m *testMaster, a *v1.Assignment) { complete(t, m, "flows", a) },
		"dead": func(t *testing.T, m *testMaster, a *v1.Assignment) {
			failAttempt(t, m, "flows", a, &v1.Failure{Error: "broken", Permanent: true})
		},
		"forgotten": func(t *testing.T, m *testMaster, a *v1.Assignment) {
			if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: "flows", Settings: &v1.QueueSettings{RetainCount: new(uint64(0))}}); err != nil {
				t.Fatal(err)
			}
			complete(t, m, "flows", a)
		},
		"restarted": func(t *testing.T, m *testMaster, a *v1.Assignment) {
			failAttempt(t, m, "flows", a, &v1.Failure{Restart: new(v1.Restart)})
			complete(t, m, "flows", startAttempt(t, m, "flows", 3))
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			archiveAll(t, m, "leaves", true)
			calls := func(queues ...string) *v1.Failure {
				s := new(v1.Suspend)
				for _, queue := range queues {
					s.Start = append(s.Start, &v1.Park{Name: queue, Kind: v1.StepKind_STEP_CALL, Call: &v1.TaskSpec{Queue: queue}})
				}
				return &v1.Failure{Suspend: s}
			}
			id := submit(t, m, &v1.TaskSpec{Queue: "flows"})
			failAttempt(t, m, "flows", startAttempt(t, m, "flows", 1), calls("parts", "losers"))
			stranger := submitKilled(t, m, &v1.TaskSpec{Queue: "parts"})
			failAttempt(t, m, "parts", startAttempt(t, m, "parts", 1), calls("leaves"))
			complete(t, m, "leaves", startAttempt(t, m, "leaves", 1))
			complete(t, m, "parts", startAttempt(t, m, "parts", 2))
			loser := startAttempt(t, m, "losers", 1)
			end(t, m, startAttempt(t, m, "flows", 2))

			if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id}); errorReason(err) != reason.NotTerminal || len(listIDs(t, m, "id>=2")) != 4 {
				t.Errorf("while a child is stopping: got %v, and the tasks %v", err, listIDs(t, m, ""))
			}
			if _, err := m.FailTask(t.Context(), &v1.FailTaskRequest{WorkerId: "losers", BootId: "losers-boot", Failure: &v1.Failure{Task: loser.GetTask(), Fence: loser.GetFence()}}); err != nil {
				t.Fatal(err)
			}
			if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id}); err != nil && (name != "forgotten" || errorReason(err) != reason.Forgotten) {
				t.Fatal(err)
			}
			if left := listIDs(t, m, ""); !slices.Equal(left, []uint64{stranger}) {
				t.Errorf("the tasks %v are left, want only %d", left, stranger)
			}
		})
	}
}

func TestDeletionOfAParentLeavesADeadSaga(t *testing.T) {
	for _, isArchived := range []bool{false, true} {
		m := startMaster(t)
		if isArchived {
			archiveDead(t, m, "payments", false)
		}
		parent := submit(t, m, &v1.TaskSpec{Queue: "flows"})
		child := parent + 1
		call := &v1.Park{Name: "pay", Kind: v1.StepKind_STEP_CALL, Call: &v1.TaskSpec{Queue: "payments"}}
		failAttempt(t, m, "flows", startAttempt(t, m, "flows", 1), &v1.Failure{Suspend: &v1.Suspend{Start: []*v1.Park{call}}})
		a := startAttempt(t, m, "payments", 1)
		saga := &v1.Park{Name: "saga (cancelled)", Kind: v1.StepKind_STEP_SIGNAL}
		open := &v1.StartWaitsRequest{WorkerId: "payments", BootId: "payments-boot", Task: child, Fence: a.GetFence(), Start: []*v1.Park{saga}}
		if _, err := m.StartWaits(t.Context(), open); err != nil {
			t.Fatal(err)
		}
		failAttempt(t, m, "payments", a, &v1.Failure{Error: "the refund has failed", Permanent: true})
		a = startAttempt(t, m, "flows", 2)
		complete(t, m, "flows", parent, a.GetFence(), "")

		_, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: parent})
		if errorReason(err) != reason.NotTerminal || !strings.Contains(err.Error(), "child task 2 is DEAD inside a saga") || len(listIDs(t, m, "")) != 2 {
			t.Errorf("archived %v: got %v, and the tasks %v", isArchived, err, listIDs(t, m, ""))
			continue
		}
		for _, id := range []uint64{child, parent} {
			if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id}); err != nil {
				t.Errorf("archived %v: %v", isArchived, err)
			}
		}
	}
}

func TestOnlyALaterDeletionReportsThatATaskWasDeleted(t *testing.T) {
	m := startMaster(t)
	neverArchiveDead(t, m, "mail")
	id := submitKilled(t, m, &v1.TaskSpec{Queue: "mail"})
	for _, want := range []string{"retention had already removed task 1", "task 1 was deleted"} {
		_, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: id})
		if errorReason(err) != reason.Forgotten || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
