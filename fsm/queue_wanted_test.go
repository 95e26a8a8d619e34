package fsm

import (
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestWantedSlots checks Queue.Wanted under various limits, without workers and with a worker of
// two slots.
func TestWantedSlots(t *testing.T) {
	limited := func(s *fsmpb.QueueSettings) *fsmpb.SetQueue { return &fsmpb.SetQueue{Queue: DefaultQueue, Settings: s} }
	repeat := func(n int, spec *fsmpb.TaskSpec) (all []*fsmpb.TaskSpec) {
		for range n {
			all = append(all, spec)
		}
		return all
	}
	plain := repeat(5, &fsmpb.TaskSpec{})
	for _, x := range []struct {
		name   string
		set    *fsmpb.SetQueue
		tasks  []*fsmpb.TaskSpec
		wanted int64
		later  int64 // the expected value once the worker has been assigned tasks
	}{
		{"nothing", nil, repeat(1, &fsmpb.TaskSpec{Delay: Hour}), 0, 0},
		{"no limit", nil, plain, 5, 5},
		{"room for all", limited(&fsmpb.QueueSettings{MaxRunning: new(uint32(7))}), plain, 5, 5},
		{"room for three", limited(&fsmpb.QueueSettings{MaxRunning: new(uint32(3))}), plain, 3, 3},
		{"paused", &fsmpb.SetQueue{Queue: DefaultQueue, Paused: new(true)}, plain, 0, 0},
		{"one of a key", nil, append(repeat(4, &fsmpb.TaskSpec{ConcurrencyKey: "a"}), repeat(2, &fsmpb.TaskSpec{ConcurrencyKey: "b"})...), 2, 2},
		{"one of a key, of many kinds", nil, []*fsmpb.TaskSpec{{ConcurrencyKey: "a", Kind: "1"}, {ConcurrencyKey: "a", Kind: "2"}, {ConcurrencyKey: "a", Kind: "3"}}, 1, 1},
		{"two tokens", limited(&fsmpb.QueueSettings{Rate: &fsmpb.RateLimit{Tokens: 1, Period: Second, Burst: 2}}), plain, 2, 3},
	} {
		t.Run(x.name, func(t *testing.T) {
			w := newTestMachine(t)
			if x.set != nil {
				w.do(queueCmd(x.set))
			}
			w.do(submitCmd(x.tasks...))
			if got := w.m.Queue(DefaultQueue).Wanted; got != x.wanted {
				t.Errorf("without workers it wants %d slots, want %d", got, x.wanted)
			}
			w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 2}))
			w.do(assignCmd(1, 2))
			if got := w.m.Queue(DefaultQueue).Wanted; got != x.later {
				t.Errorf("with a worker it wants %d slots, want %d", got, x.later)
			}
			w.do(queueCmd(&fsmpb.SetQueue{Queue: DefaultQueue, Paused: new(true)}))
			if q := w.m.Queue(DefaultQueue); q.Wanted != q.Counts[Running] {
				t.Errorf("paused it wants %d slots, want those of the %d tasks that run", q.Wanted, q.Counts[Running])
			}
		})
	}
}

// TestBroadcastsWantNothing checks that broadcasts need no slots.
func TestBroadcastsWantNothing(t *testing.T) {
	w := newTestMachine(t)
	w.do(submitCmd(&fsmpb.TaskSpec{Broadcast: &fsmpb.BroadcastSpec{Late: true, Patience: Hour}}))
	if q := w.m.Queue(DefaultQueue); q.Counts[Running] != 1 || q.Wanted != 0 {
		t.Errorf("with %d broadcasts it wants %d slots, want none", q.Counts[Running], q.Wanted)
	}
}

// TestWantedBetweenTokens checks that a queue still wants a slot between two rate tokens of its
// only key, so that an autoscaler does not stop its last worker.
func TestWantedBetweenTokens(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	w.do(queueCmd(&fsmpb.SetQueue{Queue: DefaultQueue, Settings: &fsmpb.QueueSettings{RatePerKey: &fsmpb.RateLimit{Tokens: 1, Period: Minute, Burst: 1}}}))
	w.do(submitCmd(&fsmpb.TaskSpec{ConcurrencyKey: "a"}, &fsmpb.TaskSpec{ConcurrencyKey: "a"}))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 2}))
	task := w.do(assignCmd(1, 2)).Tasks[0]
	for what, act := range map[string]func(){"one runs": func() {}, "it has ended": func() {
		w.do(completeCmd("w/a", &fsmpb.Completion{Task: task.ID, Fence: task.Fence}))
	}} {
		act()
		if w.m.Queue(DefaultQueue).Wanted != 1 {
			t.Errorf("%s: it wants %d slots, want 1", what, w.m.Queue(DefaultQueue).Wanted)
		}
	}
}

// BenchmarkQueue measures Machine.Queue for a queue with a million waiting tasks and 10,000
// concurrency keys.
func BenchmarkQueue(b *testing.B) {
	w := newTestMachine(b)
	specs := make([]*fsmpb.TaskSpec, MaxBatch)
	for n := range 1000 {
		for i := range specs {
			specs[i] = &fsmpb.TaskSpec{Queue: "bench", ConcurrencyKey: strconv.Itoa((n*len(specs) + i) % 10_000)}
		}
		w.do(submitCmd(specs...))
		w.log = nil
	}
	var q *Queue
	for b.Loop() {
		q = w.m.Queue("bench")
	}
	if q.Wanted != 10_000 || q.Counts[Ready] != 1_000_000 {
		b.Errorf("%d of %d tasks are wanted, want one for each key", q.Wanted, q.Counts[Ready])
	}
}
