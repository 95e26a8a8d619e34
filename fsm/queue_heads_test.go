package fsm

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestSortedHeads checks that one Assign of many tasks, which sorts the heads, starts the same
// tasks as that many single Assigns.
func TestSortedHeads(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const queues, starts = 12, 200
	started := func(seed uint64, perAssign uint32) (ids []uint64) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		w := newTestMachine(t)
		w.raiseLevel()
		open := &fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: starts}
		for i := range queues {
			open.Queues = append(open.Queues, &fsmpb.QueueWeight{Queue: loadQueueName(i), Weight: uint32(1 + seed%2*rnd.Uint64N(4))})
			settings := []*fsmpb.QueueSettings{{}, {Share: new(true)}, {Ageing: new(int64(Second))}, {MaxRunning: new(uint32(5))}}
			w.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: loadQueueName(i), Settings: settings[rnd.IntN(len(settings))]}}})
		}
		w.apply(openCmd(open))
		for range 2 * starts {
			w.apply(submitCmd(&fsmpb.TaskSpec{
				Queue: loadQueueName(rnd.IntN(queues)), Priority: new(rnd.Int32N(3)), ConcurrencyKey: []string{"", "", "a", "b"}[rnd.IntN(4)],
			}))
			w.now += rnd.Int64N(2) * 20 * Millisecond
		}
		for _, r := range w.apply(slices.Repeat([]*fsmpb.Command{assignCmd(1, perAssign)}, int(starts/perAssign))...).Results {
			for _, task := range r.Tasks {
				ids = append(ids, task.ID)
			}
		}
		return ids
	}
	for seed := range uint64(40) {
		if got, want := started(seed, starts), started(seed, 1); len(want) < starts/4 || !slices.Equal(got, want) {
			t.Fatalf("seed %d: started %v, one by one %v", seed, got, want)
		}
	}
}
