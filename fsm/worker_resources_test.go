package fsm

import (
	"slices"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// checkAmounts checks that each session's used resources equal the needs of its attempts, and do
// not exceed what the session has (S9).
func checkAmounts(tb reporter, m *Machine) {
	tb.Helper()
	for s := range m.Sessions() {
		taken := make(map[string]uint64)
		for t := range m.HeldTasks(s.ID) {
			for _, need := range t.Needs() {
				taken[need.Name] += need.N
			}
		}
		for _, k := range s.Keeps {
			if _, held := m.sessions.statesByID[s.ID].taskIDByFence.Get(k.Fence); !held {
				for _, need := range k.Needs {
					taken[need.Name] += need.N
				}
			}
		}
		for i, has := range s.Has {
			if s.Taken[i] != taken[has.Name] || taken[has.Name] > has.N {
				tb.Fatalf("S9: session %d says that %d of %d %s are taken, its attempts take %d", s.ID, s.Taken[i], has.N, has.Name, taken[has.Name])
			}
			delete(taken, has.Name)
		}
		if len(taken) > 0 {
			tb.Fatalf("S9: session %d runs tasks that need what it has not: %v", s.ID, taken)
		}
	}
}

func TestAmountsFromProto(t *testing.T) {
	in := []*fsmpb.Amount{{Name: "mem", Amount: 8}, {Name: "disk"}, {Name: "gpu", Amount: 2}, {Name: "mem", Amount: 9}}
	want := []Amount{{Name: "gpu", N: 2}, {Name: "mem", N: 8}}
	if got := record.AmountsFromProto(in); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v: sorted, each name once, no zeros", got, want)
	}
}

// A process that attaches with fewer resources than before keeps its running tasks, and gets no
// more until another task fits.
func TestAttachWithFewerResources(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	open := func(n uint64) uint64 {
		return w.do(openCmd(&fsmpb.OpenSession{
			Worker: "w1", Boot: "a", Slots: 8, Queues: []*fsmpb.QueueWeight{{Queue: DefaultQueue}}, Held: []uint64{1, 2},
			Has: []*fsmpb.Amount{{Name: "gpu", Amount: n}},
		})).Session.ID
	}
	s := open(2)
	one := &fsmpb.TaskSpec{Needs: []*fsmpb.Amount{{Name: "gpu", Amount: 1}}}
	w.apply(submitCmd(one, one, one), assignCmd(s, 8))
	if again := open(1); again != s || w.m.Session(s).Held != 2 || w.m.Assignable(s, 8) != 0 {
		t.Fatalf("session %d holds %d, may get %d more; want 2 and none", again, w.m.Session(s).Held, w.m.Assignable(s, 8))
	}
	w.apply(completeCmd("w1/a", &fsmpb.Completion{Task: 1, Fence: 1}))
	if n := w.m.Assignable(s, 8); n != 0 {
		t.Fatalf("got %d more though one of one is taken", n)
	}
	w.apply(completeCmd("w1/a", &fsmpb.Completion{Task: 2, Fence: 2}))
	if got := w.do(assignCmd(s, 8)).Tasks; len(got) != 1 || got[0].ID != 3 {
		t.Fatalf("got %v, want task 3", got)
	}
}

// BenchmarkNeeds starts and releases one task at a time, while the waiting tasks need many
// different amounts.
func BenchmarkNeeds(b *testing.B) {
	for _, different := range []int{1, 100, 10_000} {
		b.Run("different="+strconv.Itoa(different), func(b *testing.B) {
			w := newTestMachine(b)
			w.raiseLevel()
			w.do(openCmd(&fsmpb.OpenSession{
				Worker: "w", Boot: "a", Slots: 8, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}, Has: []*fsmpb.Amount{{Name: "mem", Amount: 1 << 20}},
			}))
			specs := benchSpecs(benchBatchSize)
			for n := range 10_000 {
				spec := specs[n%benchBatchSize]
				spec.Needs = []*fsmpb.Amount{{Name: "mem", Amount: uint64(1 + n%different)}}
				if n%benchBatchSize == benchBatchSize-1 {
					w.apply(submitCmd(specs...))
				}
			}
			for b.Loop() {
				t := w.do(assignCmd(1, 1)).Tasks[0]
				w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Release{Release: &fsmpb.Release{
					Worker: "w", Boot: "a", Items: []*fsmpb.Handback{{Task: t.ID, Fence: t.Fence}},
				}}})
			}
		})
	}
}

// openStuckSession opens a session with the given number of GPUs, of which a stuck handler keeps
// one.
func openStuckSession(w *testMachine, worker string, cards uint64) uint64 {
	s := w.do(openCmd(&fsmpb.OpenSession{
		Worker: worker, Boot: "a", Slots: 8, Queues: []*fsmpb.QueueWeight{{Queue: DefaultQueue}}, Has: []*fsmpb.Amount{{Name: "gpu", Amount: cards}},
	})).Session.ID
	w.do(submitCmd(&fsmpb.TaskSpec{Priority: new(int32(9)), Needs: gpuAmounts(1)}))
	t := w.do(assignCmd(s, 1)).Tasks[0]
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: s, Stuck: &fsmpb.StuckSlots{Fences: []uint64{t.Fence}}}}})
	w.do(completeCmd(worker+"/a", &fsmpb.Completion{Task: t.ID, Fence: t.Fence}))
	return s
}

func gpuAmounts(n uint64) []*fsmpb.Amount { return []*fsmpb.Amount{{Name: "gpu", Amount: n}} }

// A worker whose stuck handler keeps a GPU does not make room for a task that needs all its GPUs.
// It would wait forever, and block smaller tasks.
func TestStuckWorkerMakesNoRoom(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	stuck := openStuckSession(w, "stuck", 2)
	w.do(submitCmd(&fsmpb.TaskSpec{Needs: gpuAmounts(2)}))
	w.advance(2 * Minute)
	w.do(submitCmd(&fsmpb.TaskSpec{Needs: gpuAmounts(1)}))
	if got := w.do(assignCmd(stuck, 8)).Tasks; len(got) != 1 || got[0].ID != 3 || w.m.Session(stuck).MakesRoom {
		t.Errorf("it gets %v, makes room: %t; want the small task", got, w.m.Session(stuck).MakesRoom)
	}
}

// A task that runs alone after crashes still needs its resources.
func TestSoloTaskNeedsItsAmounts(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	w.do(submitCmd(&fsmpb.TaskSpec{Needs: gpuAmounts(1), MaxAttempts: new(uint32(9))}))
	for i := range 2 {
		s := w.do(openCmd(&fsmpb.OpenSession{Worker: strconv.Itoa(i), Boot: "a", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: DefaultQueue}}, Has: gpuAmounts(1)})).Session.ID
		w.do(assignCmd(s, 1))
		w.do(expireCmd(s))
		w.advance(Hour)
	}
	if got := w.do(assignCmd(openStuckSession(w, "stuck", 1), 8)).Tasks; len(got) != 0 {
		t.Errorf("%v starts without a free card", got)
	}
}
