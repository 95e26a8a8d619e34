package fsm

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// TestTaskTable compares a task table and its copies with Go maps.
func TestTaskTable(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	configs := []*packed.Config{nil, {Keep: new(fakeDisk).keep}}
	for _, ids := range []uint64{40, 3 * idsPerPage, 100_000} {
		rnd := rand.New(rand.NewPCG(2, ids))
		table, want := New().tasks, map[uint64]*Task{}
		copies := map[taskTable]map[uint64]*Task{table: want}
		for i := range 20_000 {
			id := 1 + rnd.Uint64N(ids)
			if got, ok := table.Get(id); !reflect.DeepEqual(got, want[id]) || ok != (got != nil) {
				t.Fatalf("task %d is %+v, want %+v", id, got, want[id])
			}
			switch {
			case i%2000 == 1999:
				copies[table.Copy()] = maps.Clone(want)
			case i%20 == 19:
				table.Configure(configs[rnd.IntN(2)])
				table.SetExclusive(rnd.IntN(2) == 0)
				class := packed.Class(rnd.IntN(int(packed.NumClasses)))
				table.PackAll(class)
				table.PackAndCompact()
			case rnd.IntN(5) > 0:
				want[id] = randomTask(id, rnd)
				table.Set(id, want[id])
			case want[id] != nil:
				delete(want, id)
				table.Delete(id)
			}
		}
		for table, want := range copies {
			checkTaskTable(t, table, want, 1+rnd.Uint64N(ids))
		}
	}
}

// randomTask returns a task that is ready, is running or has succeeded.
func randomTask(id uint64, rnd *rand.Rand) *Task {
	t := &Task{
		ID: id, Generation: 1, State: Ready, Options: &Options{Queue: "q", Priority: rnd.Int32N(3) - 1}, Attempt: &record.NoAttempt, ResultFields: &record.NoResultFields,
		Payload: bytes.Repeat([]byte{byte(id)}, int(1+id%4)), SubmittedAt: 1 + rnd.Int64N(9), EligibleAt: rnd.Int64N(9),
	}
	t.RehashSubmitted()
	switch rnd.IntN(200) {
	case 0:
		t.Payload = bytes.Repeat([]byte{byte(id)}, rnd.IntN(2*largePayloadBytes)+1)
	case 1, 2, 3:
		t.State, t.Attempt = Running, &Attempt{Fence: id}
		return t
	}
	if rnd.IntN(2) == 0 {
		t.RequestID, t.Extras = "request", &TaskExtras{RareExtras: &record.NoRareExtras, ConcurrencyKey: "k", Labels: slices.Repeat([]Label{{Key: "of", Value: strconv.Itoa(int(id))}}, 1+rnd.IntN(3))}
	}
	if rnd.IntN(2) == 0 {
		t.State = Succeeded
		t.Attempts = 1
		t.FinishedAt = 20
		t.Ended = []EndedAttempt{{Fence: id, Worker: "w" + strconv.Itoa(rnd.IntN(3)), Boot: "b", Digest: rnd.Uint64(), At: 20, StartedAt: 19}}
		t.ResultFields = &ResultFields{Result: make([]byte, 1+rnd.IntN(2*minReadBytes)), ResultContentType: "text/plain"}
	}
	return t
}

func checkTaskTable(t *testing.T, table taskTable, want map[uint64]*Task, from uint64) {
	t.Helper()
	ids := slices.Sorted(maps.Keys(want))
	var up, down []uint64
	collectInto := func(to *[]uint64) func(uint64, *Task) bool {
		return func(id uint64, task *Task) bool {
			if !reflect.DeepEqual(task, want[id]) {
				t.Errorf("task %d is another one", id)
			}
			*to = append(*to, id)
			return true
		}
	}
	table.Scan(collectInto(&up))
	table.Descend(from, collectInto(&down))
	slices.Reverse(down)
	if !slices.Equal(up, ids) || table.Len() != len(ids) {
		t.Errorf("%d tasks, counted as %d, want %d", len(up), table.Len(), len(ids))
	}
	i, found := slices.BinarySearch(ids, from)
	if next := table.Next(from); (next == nil) != (i == len(ids)) || (next != nil && next.ID != ids[i]) {
		t.Errorf("the first task from %d on is %+v", from, next)
	}
	if found {
		i++
	}
	if !slices.Equal(down, ids[:i]) {
		t.Errorf("up to %d: %d tasks, want %d", from, len(down), i)
	}
}

// Retention over many queues reads a block's tasks out of order. That must not cost a disk read for
// each task.
func TestOutOfOrderReadsShareDiskReads(t *testing.T) {
	w, disk := newTestMachine(t), new(fakeDisk)
	w.m.Spill(disk.spill(0))
	w.do(submitCmd(shapedSpecs("ordinary", 0, packed.BlockItems)...))
	want := slices.Collect(w.m.TasksBefore(0))
	packAll(w.m)
	w.m.setStoresExclusive(true)
	for _, task := range want { // backwards
		if got, _ := w.m.tasks.Get(task.ID); uncachedHash(got) != uncachedHash(task) {
			t.Fatalf("task %d has changed", task.ID)
		}
	}
	if disk.readCalls == 0 || disk.readCalls > 30 {
		t.Errorf("%d tasks took %d reads", len(want), disk.readCalls)
	}
}
