package fsm

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestKeysGetTheirFairShare starts the tasks of keys with different weights and backlogs, one by
// one (S24). While two keys have tasks, neither may be ahead of its share by more than one turn of
// each. This must hold while other keys come and go, and across restores from snapshots.
func TestKeysGetTheirFairShare(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 24))
		w := newTestMachine(t)
		set := &fsmpb.QueueSettings{Share: new(true), MaxRunningPerKey: new(uint32(MaxSlots)), Weights: map[string]uint32{}}
		weights := make(map[string]int)
		for i := range 2 + rnd.IntN(6) {
			key := fmt.Sprint("tenant-", i)
			weights[key] = 1 + rnd.IntN([]int{3, 20, MaxWeight}[rnd.IntN(3)])
			set.Weights[key] = uint32(weights[key])
		}
		w.do(queueCmd(&fsmpb.SetQueue{Queue: "q", Settings: set}))
		w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}}))
		for i := range len(weights) {
			for range 500 {
				w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q", ConcurrencyKey: fmt.Sprint("tenant-", i)}))
			}
		}
		started := make(map[string]int)
		for n := range 500 {
			if rnd.IntN(4) == 0 {
				w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q", ConcurrencyKey: fmt.Sprint("visitor-", n)}))
			}
			if n%100 == 50 {
				w.m = mustRestore(t, snapshotBytes(t, w.m))
			}
			key := w.do(assignCmd(1, 1)).Tasks[0].Extras.ConcurrencyKey
			if weights[key] == 0 {
				continue
			}
			started[key]++
			for other := range weights { // starts/weight of two keys may differ by at most the sum of their 1/weight
				if ahead := started[key]*weights[other] - started[other]*weights[key]; ahead > weights[key]+weights[other] {
					t.Fatalf("seed %d: %s has started %d tasks and %s %d, with weights %d and %d",
						seed, key, started[key], other, started[other], weights[key], weights[other])
				}
			}
		}
	}
}

// BenchmarkShare measures the lifecycle of tasks in a queue in which few or many keys take turns,
// each with a backlog.
func BenchmarkShare(b *testing.B) {
	for _, keys := range []int{10, 1000, 10_000} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			s := newSpreadLoad(b, 1, keys)
			s.apply(b, queueCmd(&fsmpb.SetQueue{Queue: "q0", Settings: &fsmpb.QueueSettings{
				Share: new(true), MaxRunningPerKey: new(uint32(MaxSlots)), RetainCount: new(uint64(0)),
			}}))
			for n := 0; n < 50_000; n += benchBatchSize {
				at := n % len(s.specs)
				s.apply(b, submitCmd(s.specs[at:at+benchBatchSize]...))
			}
			b.ReportAllocs()
			runtime.GC()
			before := cpuNanos()
			for b.Loop() {
				s.runBatch(b)
			}
			b.ReportMetric(float64(cpuNanos()-before)/float64(b.N*benchBatchSize), "cpu-ns/task")
		})
	}
}

// TestFullBucketsAreDroppedGradually checks that after an idle period each entry drops only some of
// the full token buckets, and that a snapshot contains the rest.
func TestFullBucketsAreDroppedGradually(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	w.do(queueCmd(&fsmpb.SetQueue{Queue: "q", Settings: &fsmpb.QueueSettings{RatePerKey: &fsmpb.RateLimit{Tokens: 1, Period: Second, Burst: 1}}}))
	session := w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}})).Session.ID
	specs := make([]*fsmpb.TaskSpec, 1000)
	for n := 0; n < 3000; n += len(specs) {
		for i := range specs {
			specs[i] = &fsmpb.TaskSpec{Queue: "q", ConcurrencyKey: strconv.Itoa(n + i)}
		}
		w.do(submitCmd(specs...))
		w.do(assignCmd(session, 1000))
	}
	w.now += Hour
	for want := 3000 - maxDroppedBucketsPerEntry; want > 0; want -= maxDroppedBucketsPerEntry {
		w.apply()
		if got := w.m.refillingKeys.Len(); got != want {
			t.Errorf("%d keys are left, want %d", got, want)
		}
		checkMachine(t, w.m)
	}
}

// TestSoloTaskWaitsForItsTurn checks that a task that must run alone does not start while another
// key has the turn, although it is the oldest task of two queues (S24). At level 3 it starts first,
// as it does in that level's release.
func TestSoloTaskWaitsForItsTurn(t *testing.T) {
	for level, want := range map[uint32][]string{3: {"solo", "other queue", "other key"}, 4: {"other queue", "other key", "solo"}} {
		w := newMachineAtLevel(t, level)
		open := func(worker string) uint64 {
			return w.do(openCmd(&fsmpb.OpenSession{Worker: worker, Boot: "a", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: "fair"}, {Queue: "plain"}}})).Session.ID
		}
		submit := func(queue, key, name string) {
			w.do(submitCmd(&fsmpb.TaskSpec{Queue: queue, ConcurrencyKey: key, Payload: []byte(name), MaxAttempts: new(uint32(9))}))
			w.advance(Second)
		}
		w.do(queueCmd(&fsmpb.SetQueue{Queue: "fair", Settings: &fsmpb.QueueSettings{Share: new(true), Weights: map[string]uint32{"heavy": 2}}}))
		submit("fair", "light", "solo")
		for i := range 2 {
			s := open(fmt.Sprint("crashed-", i))
			w.do(assignCmd(s, 1))
			w.do(expireCmd(s))
			w.advance(Hour)
		}
		submit("plain", "", "other queue")
		submit("fair", "heavy", "other key")
		var got []string
		for i := range want {
			got = append(got, string(w.do(assignCmd(open(strconv.Itoa(i)), 1)).Tasks[0].Payload))
		}
		if !slices.Equal(got, want) {
			t.Errorf("level %d starts %q, want %q", level, got, want)
		}
	}
}
