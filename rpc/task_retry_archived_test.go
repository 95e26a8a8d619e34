package rpc_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestArchivedVersionIsOutdatedByLiveArchivedOrDeletedSuccessor(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "shop", true)
	archiveDead(t, m, "archived", true)
	neverArchiveDead(t, m, "unarchived")
	for _, c := range []struct {
		queue   string
		deleted bool
	}{{"kept", false}, {"archived", false}, {"kept", true}, {"archived", true}, {"unarchived", false}} {
		key := fmt.Sprint(c)
		older := submitKilled(t, m, &v1.TaskSpec{Queue: "shop", UniqueKey: key})
		other := submitKilled(t, m, &v1.TaskSpec{Queue: "shop", UniqueKey: "other " + key})
		newer := move(t, m, submit(t, m, &v1.TaskSpec{Queue: "shop", UniqueKey: key}), c.queue)
		if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: newer}); err != nil {
			t.Fatal(err)
		}
		if c.deleted {
			if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: newer}); err != nil {
				t.Fatal(err)
			}
		}
		for id, want := range map[uint64]string{older: reason.Outdated, other: ""} {
			if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); errorReason(err) != want {
				t.Error(invariant.Violation("S28", "%+v: task %d: %v, want %q", c, id, err, want))
			}
		}
	}
}

func TestRetriedArchivedChildrenKeepGroupLimit(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "parts", true)
	caller := submit(t, m, &v1.TaskSpec{Queue: "flows"})
	a := pullTask(t, m, "w", 1, "flows")
	req := &v1.StartWaitsRequest{WorkerId: "w", BootId: "w-boot", Task: caller, Fence: a.GetFence()}
	for i := range 3 {
		req.Start = append(req.Start, &v1.Park{Name: fmt.Sprint(i), Group: "g", Limit: 2, Kind: v1.StepKind_STEP_CALL, Call: &v1.TaskSpec{Queue: "parts"}})
	}
	if _, err := m.StartWaits(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	for id := caller + 1; id <= caller+3; id++ {
		if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: id}); err != nil {
			t.Fatal(err)
		}
	}
	complete(t, m, "w", caller, a.GetFence(), "")
	for len(listIDs(t, m, "archived=true")) < 3 {
		runtime.Gosched() // until a tick has archived them
	}
	for id := caller + 1; id <= caller+3; id++ {
		if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, AtOnce: true}); err != nil {
			t.Fatal(err)
		}
	}
	for first := caller + 1; first <= caller+2; first++ {
		if got := listIDs(t, m, "state=READY"); !slices.Equal(got, []uint64{first + 1, first}) {
			t.Fatal(invariant.Violation("S37", "tasks %v are ready, want two from %d", got, first))
		}
		if _, err := m.CancelTask(t.Context(), &v1.CancelTaskRequest{Id: first}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestBulkRetriesCoverEvictedDeadLetters(t *testing.T) {
	const tasks = 300 // more than one page of the archive
	for name, retry := range map[string]func(m *testMaster, countOnly bool) (uint64, error){
		"RetryDead": func(m *testMaster, countOnly bool) (uint64, error) {
			resp, err := m.RetryDead(t.Context(), &v1.RetryDeadRequest{Filter: &v1.DeadFilter{Queue: "mail", Kind: new("")}, ValidateOnly: countOnly})
			return resp.GetCount(), err
		},
		"RetryTasks": func(m *testMaster, countOnly bool) (uint64, error) {
			resp, err := m.RetryTasks(t.Context(), &v1.RetryTasksRequest{Filter: "queue=mail id>=3", ValidateOnly: countOnly})
			return resp.GetCount(), err
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			archiveDead(t, m, "other", true)
			settings := &v1.QueueSettings{RetainDeadCount: new(uint64(10))}
			if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: "mail", Settings: settings}); err != nil {
				t.Fatal(err)
			}
			submitKilled(t, m, &v1.TaskSpec{Queue: "other"})
			submitKilled(t, m, &v1.TaskSpec{Queue: "mail", Kind: "other"})
			for range tasks {
				submitKilled(t, m, &v1.TaskSpec{Queue: "mail"})
			}
			for _, countOnly := range []bool{true, false} {
				if count, err := retry(m, countOnly); count != tasks || err != nil {
					t.Errorf("count only %v: got %d, %v, want %d", countOnly, count, err, tasks)
				}
			}
			if dead := listIDs(t, m, "state=DEAD"); !slices.Equal(dead, []uint64{2, 1}) {
				t.Errorf("the tasks %v are dead, want only those that do not match", dead)
			}
		})
	}
}

func TestBulkRetryBringsBackEvictedDependents(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "mail", true)
	const chains = 6
	for range chains {
		parent := submit(t, m, &v1.TaskSpec{Queue: "mail"})
		child := submit(t, m, &v1.TaskSpec{Queue: "mail", After: []uint64{parent}})
		submit(t, m, &v1.TaskSpec{Queue: "mail", After: []uint64{child}})
		if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: parent}); err != nil {
			t.Fatal(err)
		}
	}
	if resp, err := m.RetryDead(t.Context(), &v1.RetryDeadRequest{Filter: &v1.DeadFilter{Queue: "mail"}}); resp.GetCount() != chains || err != nil {
		t.Fatalf("got %v, %v, want %d retried tasks", resp, err, chains)
	}
	if left := listIDs(t, m, "state=CANCELLED"); len(left) > 0 {
		t.Errorf("the dependents %v are still cancelled", left)
	}
}

// A chain of dependents alternates between the state and the archive, and leaves the parent's queue.
func TestEveryRetryBringsBackArchivedDependents(t *testing.T) {
	for name, retry := range map[string]func(m *testMaster, id uint64, dependents bool) error{
		"RetryDead": func(m *testMaster, _ uint64, dependents bool) error {
			_, err := m.RetryDead(t.Context(), &v1.RetryDeadRequest{Filter: &v1.DeadFilter{Queue: "parents", Kind: new("")}, Dependents: &dependents})
			return err
		},
		"RetryTasks": func(m *testMaster, id uint64, dependents bool) error {
			_, err := m.RetryTasks(t.Context(), &v1.RetryTasksRequest{Filter: fmt.Sprint("queue=parents id>=", id), Dependents: &dependents})
			return err
		},
		"RetryTask": func(m *testMaster, id uint64, dependents bool) error {
			_, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, Dependents: &dependents})
			return err
		},
	} {
		for _, isParentArchived := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", isParentArchived), func(t *testing.T) {
				m := startMaster(t)
				archiveDead(t, m, "archived", true)
				if isParentArchived {
					archiveDead(t, m, "parents", true)
				}
				after := func(queue string, parents ...uint64) uint64 {
					return submit(t, m, &v1.TaskSpec{Queue: queue, After: parents})
				}
				// An earlier retry has left the dependent of this parent out on purpose.
				alone := after("parents")
				leftOut := after("archived", alone)
				kill := func(id uint64) {
					if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: id}); err != nil {
						t.Fatal(err)
					}
				}
				kill(alone)
				awaitArchive := func(id uint64) {
					for isParentArchived && !slices.Contains(listIDs(t, m, "archived=true"), id) {
						runtime.Gosched()
					}
				}
				awaitArchive(alone)
				if err := retry(m, alone, false); err != nil {
					t.Fatal(err)
				}

				stranger := submit(t, m, &v1.TaskSpec{Queue: "strangers"})
				parent := after("parents")
				last := parent
				for _, queue := range []string{"archived", "kept", "archived", "archived", "kept", "kept", "archived"} {
					last = after(queue, last)
				}
				after("archived", parent, last)
				blocked := after("archived", parent, stranger)
				kill(stranger)
				kill(parent)
				awaitArchive(parent)
				if err := retry(m, parent, true); err != nil {
					t.Fatal(err)
				}
				if got, want := listIDs(t, m, "state=CANCELLED"), []uint64{blocked, leftOut}; !slices.Equal(got, want) {
					t.Errorf("the tasks %v are cancelled, want %v", got, want)
				}
			})
		}
	}
}

func TestRetryReachesArchivedDependentsLikeThoseInTheState(t *testing.T) {
	k := startKeyedMaster(t)
	admin := k.dialWithBearer(k.createToken("admin", "admin"))
	archiveDead(t, admin, "archived", true)
	parent := submit(t, admin, &v1.TaskSpec{Queue: "mail"})
	for _, queue := range []string{"kept", "archived"} {
		submit(t, admin, &v1.TaskSpec{Queue: queue, After: []uint64{parent}})
	}
	if _, err := admin.KillTask(t.Context(), &v1.KillTaskRequest{Id: parent}); err != nil {
		t.Fatal(err)
	}
	for len(listIDs(t, admin, "archived=true")) == 0 {
		runtime.Gosched()
	}
	operator := k.dialWithBearer(k.createToken("operator", "operate:mail"))
	if resp, err := operator.RetryDead(t.Context(), &v1.RetryDeadRequest{Filter: &v1.DeadFilter{Queue: "mail"}}); resp.GetCount() != 1 || err != nil {
		t.Fatalf("got %v, %v, want one retried task", resp, err)
	}
	if left := listIDs(t, admin, "state=CANCELLED"); len(left) > 0 {
		t.Errorf("the dependents %v are still cancelled", left)
	}
}
