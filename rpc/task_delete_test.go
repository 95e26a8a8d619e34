package rpc_test

import (
	"slices"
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
