package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// If an entry's budget runs out among request ids with the same expiry time, all masters and all
// versions must have dropped the same ids: the oldest first, and among those in alphabetical order.
func TestRequestIDsExpireInOrder(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const perInstant = MaxTransitions * 3 / 4
	name := func(instant, i int) string { return fmt.Sprintf("%d-%05d", 9-instant, i) }
	w := newTestMachine(t)
	for instant := range 2 {
		for from := perInstant; from > 0; from -= 512 {
			var specs []*fsmpb.TaskSpec
			var ids []uint64
			for i := range 512 {
				specs = append(specs, &fsmpb.TaskSpec{RequestId: name(instant, from-1-i), Retain: new(int64(1000 * Hour))})
				ids = append(ids, w.m.lastTaskID+uint64(i)+1)
			}
			w.apply(submitCmd(specs...))
			w.apply(cancelCmd("", ids...))
		}
		w.now++
	}
	packAll(w.m)
	w.now += KeepRequestID
	for _, m := range []*Machine{mustRestore(t, snapshotBytes(t, w.m)), new(fakeDisk).restore(t, w.m, 0), w.m} {
		other := *w
		other.m = m
		other.apply(tickCmd())
		for i := range 2 * perInstant {
			if id := name(i/perInstant, i%perInstant); (m.TasksOfRequest(id) == nil) != (i < MaxTransitions) {
				t.Fatalf("%s, number %d in the order, stands for task %d", id, i, m.TasksOfRequest(id))
			}
		}
		checkMachine(t, m)
	}
}

// submitFinished submits and cancels n tasks with request ids in one entry. The ids descend, so a snapshot reorders them.
func submitFinished(w *testMachine, queue string, n int) {
	var specs []*fsmpb.TaskSpec
	var ids []uint64
	for i := range n {
		ids = append(ids, w.m.lastTaskID+uint64(i)+1)
		specs = append(specs, &fsmpb.TaskSpec{Queue: queue, RequestId: fmt.Sprint(1_000_000 - ids[i]), Retain: new(int64(1000 * Hour))})
	}
	w.apply(submitCmd(specs...), cancelCmd("", ids...))
}

func windowCmd(queue string, window int64) *fsmpb.Command {
	set := &fsmpb.SetQueue{Queue: queue, Settings: &fsmpb.QueueSettings{IdempotencyWindow: &window}}
	return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: set}}
}

func limitedTickCmd(limit uint32) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{Most: limit}}}
}

// Each tick drops a bounded number of the ids that a shorter window has made due, the same ones on
// every master, and still does its other work.
func TestShorterWindowExpiresInSteps(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	for range 10 {
		w.now++
		submitFinished(w, "q", 30)
	}
	w.do(submitCmd(&fsmpb.TaskSpec{Delay: Hour}))
	delayed := w.m.lastTaskID
	w.now += Hour
	w.do(windowCmd("q", Minute))
	packAll(w.m)
	for _, m := range []*Machine{mustRestore(t, snapshotBytes(t, w.m)), new(fakeDisk).restore(t, w.m, 0), w.m} {
		other := *w
		other.m = m
		for _, left := range []int{180, 60, 0} {
			other.apply(limitedTickCmd(100))
			if m.RequestIDs() != left || !m.IsReady(delayed) {
				t.Fatalf("%d request ids are left, want %d; the delayed task is ready: %v", m.RequestIDs(), left, m.IsReady(delayed))
			}
			checkMachine(t, m)
		}
		if len(m.requests.groups) != 0 {
			t.Errorf("%d groups are left", len(m.requests.groups))
		}
	}
}

// The feature level rises after a tick has stopped among request ids with the same expiry time.
func TestUpgradeAmidExpiry(t *testing.T) {
	w := newMachineAtLevel(t, 5)
	submitFinished(w, "q", 30)
	w.now += KeepRequestID
	w.apply(limitedTickCmd(10))
	for _, m := range []*Machine{mustRestore(t, snapshotBytes(t, w.m)), w.m} {
		other := *w
		other.m = m
		before := m.RequestIDs()
		other.apply(finalizeCmd(Level), limitedTickCmd(1))
		if before != 20 || m.RequestIDs() != 0 {
			t.Errorf("%d request ids before the upgrade and %d after it, want 20 and 0", before, m.RequestIDs())
		}
		checkMachine(t, m)
	}
}

func TestNoLimitOnRequestIDsAtLevel6(t *testing.T) {
	w := newMachineAtLevel(t, 5)
	if !w.m.canAddRequests(MaxRequestIDs) || w.m.canAddRequests(MaxRequestIDs+1) {
		t.Error("level 5 has another limit than MaxRequestIDs")
	}
	w.raiseLevel()
	if !w.m.canAddRequests(100 * MaxRequestIDs) {
		t.Error("level 6 has a limit")
	}
}
