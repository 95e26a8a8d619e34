package fsm

import (
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// TestMain runs the tests, and then checks that nothing has modified the values that all tasks
// share.
func TestMain(m *testing.M) {
	status := m.Run()
	if record.NoAttempt != (Attempt{}) {
		println("noAttempt was changed: use Task.editAttempt")
		status = 1
	}
	if !reflect.DeepEqual(record.NoResultFields, ResultFields{}) {
		println("noResultFields was changed: use Task.editResultFields")
		status = 1
	}
	os.Exit(status)
}

// TestTaskSize bounds the size of the struct that every change of a task copies.
func TestTaskSize(t *testing.T) {
	if size := reflect.TypeFor[Task]().Size(); size > 176 {
		t.Errorf("a task takes %d bytes, want at most 176: put what most tasks lack behind a pointer", size)
	}
}

// TestBacklogMemory bounds the total memory of each additional waiting task, including indexes, for
// several shapes of tasks.
func TestBacklogMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const tasks = 60_000
	for _, tt := range []struct {
		shape string
		most  float64
	}{{"bare", 15}, {"ordinary", 45}, {"keyed", 70}, {"delayed", 85}} {
		w, n := newTestMachine(t), 0
		w.m.Spill(fileSpill(t))
		fill := func() int64 {
			for end := n + tasks; n < end; n += benchBatchSize {
				w.applyDecoded(&Entry{Level: 1, Term: 1, Now: w.now, Commands: []*fsmpb.Command{submitCmd(shapedSpecs(tt.shape, n, benchBatchSize)...)}})
				w.now += Millisecond
			}
			return int64(liveHeap())
		}
		before := fill()
		per := float64(fill()-before) / tasks
		t.Logf("%s: %.0f bytes for each task", tt.shape, per)
		if per > tt.most {
			t.Errorf("%s: %.0f bytes for each task, want at most %.0f", tt.shape, per, tt.most)
		}
		runtime.KeepAlive(w)
	}
}

// TestBatchMemory checks that a batch releases its staged specs once their tasks have records.
func TestBatchMemory(t *testing.T) {
	const tasks, payload = 6000, 1024
	w := newTestMachine(t)
	w.m.Spill(fileSpill(t))
	fill := func() int64 {
		b := w.stageMany(tasks, func(int) *fsmpb.TaskSpec { return &fsmpb.TaskSpec{Queue: "q", Payload: make([]byte, payload)} })
		w.apply(commitCmd(b, tasks, 1))
		for w.m.batches.states[b].rec.createdCount < tasks {
			w.apply(tickCmd())
		}
		w.log = nil
		return int64(liveHeap())
	}
	before := fill()
	if per := (fill() - before) / tasks; per > payload/4 {
		t.Errorf("%d bytes for each task of a batch, want at most %d", per, payload/4)
	}
	runtime.KeepAlive(w)
}

// fileSpill returns a Spill that writes all blocks to a temporary file.
func fileSpill(tb testing.TB) *Spill {
	f, err := os.Create(filepath.Join(tb.TempDir(), "blocks"))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = f.Close() })
	size := int64(0)
	return &Spill{Keep: func(b []byte) io.ReaderAt {
		if _, err := f.Write(b); err != nil {
			tb.Fatal(err)
		}
		size += int64(len(b))
		return io.NewSectionReader(f, size-int64(len(b)), int64(len(b)))
	}}
}

func liveHeap() uint64 {
	runtime.GC()
	runtime.GC() // the first call may have joined a collection that was already running
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}

// TestAllocations bounds the allocations per task of the commands that dominate under load. The
// integer part of each limit is for the records themselves. The fraction covers the leaves of the
// tables and the allocations per entry.
func TestAllocations(t *testing.T) {
	const rounds, each = 20, 100
	w := newBenchMachine(t, 0)
	entry := func(c *fsmpb.Command) *Entry {
		return &Entry{Level: 1, Term: 1, Now: w.now, Commands: []*fsmpb.Command{c}}
	}
	for _, tt := range []struct {
		verb string
		most float64
		why  string
		next func(round int) *fsmpb.Command
	}{
		{"submit", 1.25, "the task", func(int) *fsmpb.Command { return submitCmd(benchSpecs(each)...) }},
		{"assign", 1.25, "the task with its attempt", func(int) *fsmpb.Command { return assignCmd(1, each) }},
		{"complete", 1.25, "the task with its ended fence", func(round int) *fsmpb.Command {
			items := make([]*fsmpb.Completion, each)
			for i := range items {
				id := uint64(round*each + i + 1) // ids and fences both count from 1
				items[i] = &fsmpb.Completion{Task: id, Fence: id, Digest: 1}
			}
			return completeCmd("w", items...)
		}},
	} {
		var entries []*Entry
		for round := range rounds + 1 { // AllocsPerRun runs once more, to warm up
			entries = append(entries, entry(tt.next(round)))
		}
		perEntry := testing.AllocsPerRun(rounds, func() {
			w.applyDecoded(entries[0])
			entries = entries[1:]
		})
		t.Logf("%s: %.2f allocations per task", tt.verb, perEntry/each)
		if per := perEntry / each; per > tt.most {
			t.Errorf("%s allocates %.2f times per task, want at most %.2f: %s", tt.verb, per, tt.most, tt.why)
		}
	}
	if n := w.m.queueStates["bench"].taskCountByState[Succeeded]; n != (rounds+1)*each {
		t.Errorf("%d tasks are done, want %d: the commands did not do what was measured", n, (rounds+1)*each)
	}
}

func TestTasksShareOptions(t *testing.T) {
	w := newTestMachine(t)
	var specs []*fsmpb.TaskSpec
	for i := range 12 {
		specs = append(specs, &fsmpb.TaskSpec{Queue: "q", Kind: strings.Repeat("k", i%3+1)})
	}
	w.apply(submitCmd(specs...))
	seen := map[*Options]int{}
	w.m.tasks.Scan(func(_ uint64, t *Task) bool {
		seen[t.Options]++
		return true
	})
	if len(seen) != 3 {
		t.Errorf("12 tasks of 3 kinds have %d different options in memory, want 3", len(seen))
	}
}
