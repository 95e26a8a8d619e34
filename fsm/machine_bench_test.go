package fsm

import (
	"bytes"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const benchBatchSize = 500

// benchSpecs returns n specs with 256 bytes of payload each.
func benchSpecs(n int) []*fsmpb.TaskSpec {
	payload := make([]byte, 256)
	specs := make([]*fsmpb.TaskSpec, n)
	for i := range specs {
		specs[i] = &fsmpb.TaskSpec{Queue: "bench", Kind: "noop", Payload: payload}
	}
	return specs
}

func mustEncode(b testing.TB, now int64, c *fsmpb.Command) []byte {
	e, err := EncodeEntry(nil, &Entry{Level: 1, Term: 1, Now: now, Commands: []*fsmpb.Command{c}})
	if err != nil {
		b.Fatal(err)
	}
	return e
}

// newBenchMachine returns a state machine with one worker of 4,096 slots and a backlog of the given
// size.
func newBenchMachine(b testing.TB, backlog int) *testMachine {
	w := newTestMachine(b)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	submit := mustEncode(b, w.now, submitCmd(benchSpecs(benchBatchSize)...))
	for n := 0; n < backlog; n += benchBatchSize {
		w.index++
		applyBytes(b, w.m, w.index, submit)
	}
	return w
}

// BenchmarkLifecycle measures submit, assign and complete in batches of 500 tasks with 256 bytes of
// payload. It includes decoding, but not the encoding of completions.
func BenchmarkLifecycle(b *testing.B) {
	for _, backlog := range []int{0, 100_000} {
		b.Run("backlog="+strconv.Itoa(backlog), func(b *testing.B) {
			w := newBenchMachine(b, backlog)
			submit := mustEncode(b, w.now, submitCmd(benchSpecs(benchBatchSize)...))
			assign := mustEncode(b, w.now, assignCmd(1, benchBatchSize))
			b.ReportAllocs()
			n := 0
			for b.Loop() {
				w.index++
				applyBytes(b, w.m, w.index, submit)
				w.index++
				a := applyBytes(b, w.m, w.index, assign)
				b.StopTimer()
				items := make([]*fsmpb.Completion, 0, benchBatchSize)
				for _, t := range a.Results[0].Tasks {
					items = append(items, &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: 1, Result: []byte("ok")})
				}
				complete := mustEncode(b, w.now, completeCmd("w", items...))
				b.StartTimer()
				w.index++
				applyBytes(b, w.m, w.index, complete)
				n += len(items)
			}
			b.ReportMetric(float64(n)/b.Elapsed().Seconds(), "lifecycles/s")
		})
	}
}

// BenchmarkSubmit measures submits of 500 tasks each.
func BenchmarkSubmit(b *testing.B) {
	w := newBenchMachine(b, 0)
	submit := mustEncode(b, w.now, submitCmd(benchSpecs(benchBatchSize)...))
	b.ReportAllocs()
	for b.Loop() {
		w.index++
		applyBytes(b, w.m, w.index, submit)
	}
	b.ReportMetric(float64(benchBatchSize)*float64(b.N)/b.Elapsed().Seconds(), "tasks/s")
}

// BenchmarkApply measures each command of a batched lifecycle separately and without decoding, with
// an empty queue and with a million queued tasks. The cost must not grow with the backlog.
func BenchmarkApply(b *testing.B) {
	for _, backlog := range []int{0, 1_000_000} {
		w := newBenchMachine(b, backlog)
		for _, verb := range []string{"submit", "assign", "complete"} {
			b.Run(verb+"/backlog="+strconv.Itoa(backlog), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					b.StopTimer()
					for _, step := range []string{"submit", "assign", "complete"} {
						e := w.lifecycleEntry(step)
						if step == verb {
							b.StartTimer()
						}
						w.applyDecoded(e)
						b.StopTimer()
					}
					b.StartTimer()
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*benchBatchSize), "ns/task")
			})
		}
	}
}

// lifecycleEntry returns the entry that submits, assigns or completes a batch of tasks, according
// to verb.
func (w *testMachine) lifecycleEntry(verb string) *Entry {
	var c *fsmpb.Command
	switch verb {
	case "submit":
		c = submitCmd(benchSpecs(benchBatchSize)...)
	case "assign":
		c = assignCmd(1, benchBatchSize)
	case "complete":
		var items []*fsmpb.Completion
		for t := range w.m.HeldTasks(1) {
			items = append(items, &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: 1})
		}
		c = completeCmd("w", items...)
	}
	return &Entry{Level: 1, Term: 1, Now: w.now, Commands: []*fsmpb.Command{c}}
}

// applyDecoded applies an entry directly, without encoding and decoding it.
func (w *testMachine) applyDecoded(e *Entry) *Applied {
	w.index++
	return w.m.Apply(w.index, 1, e)
}

// benchCommands returns the commands that dominate under load, by name.
func benchCommands() map[string]*fsmpb.Command {
	items := make([]*fsmpb.Completion, benchBatchSize)
	for i := range items {
		items[i] = &fsmpb.Completion{Task: uint64(i + 1000), Fence: uint64(i + 2000), Digest: 77, Result: []byte("ok")}
	}
	return map[string]*fsmpb.Command{
		"submit":   submitCmd(benchSpecs(benchBatchSize)...),
		"complete": completeCmd("w", items...),
	}
}

// BenchmarkDecode measures the decoding of an entry with 500 specs, and of an entry with 500
// completions.
func BenchmarkDecode(b *testing.B) {
	for name, c := range benchCommands() {
		b.Run(name, func(b *testing.B) {
			e := mustEncode(b, testStartTime, c)
			var d Decoder
			b.ReportAllocs()
			for b.Loop() {
				if _, err := d.Entry(e); err != nil {
					b.Fatal(err)
				}
				d.Reset()
			}
			b.ReportMetric(float64(benchBatchSize)*float64(b.N)/b.Elapsed().Seconds(), "items/s")
		})
	}
}

// BenchmarkEncode measures the encoding of the entries of BenchmarkDecode into a reused buffer.
func BenchmarkEncode(b *testing.B) {
	for name, c := range benchCommands() {
		b.Run(name, func(b *testing.B) {
			e := &Entry{Level: 1, Term: 1, Now: testStartTime, Commands: []*fsmpb.Command{c}}
			var buf []byte
			b.ReportAllocs()
			for b.Loop() {
				out, err := EncodeEntry(buf[:0], e)
				if err != nil {
					b.Fatal(err)
				}
				buf = out
			}
			b.ReportMetric(float64(benchBatchSize)*float64(b.N)/b.Elapsed().Seconds(), "items/s")
		})
	}
}

// BenchmarkSnapshot measures writing and restoring an uncompressed snapshot of 100,000 queued
// tasks.
func BenchmarkSnapshot(b *testing.B) {
	const tasks = 100_000
	w := newBenchMachine(b, tasks)
	var snapshot bytes.Buffer
	if _, err := w.m.Snapshot().WriteTo(&snapshot); err != nil {
		b.Fatal(err)
	}
	b.Run("write", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := w.m.Snapshot().WriteTo(io.Discard); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(tasks*float64(b.N)/b.Elapsed().Seconds(), "tasks/s")
	})
	b.Run("restore", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := Restore(bytes.NewReader(snapshot.Bytes())); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(tasks*float64(b.N)/b.Elapsed().Seconds(), "tasks/s")
	})
}

// BenchmarkSingle measures the lifecycle of single tasks, with one command in each entry.
func BenchmarkSingle(b *testing.B) {
	w := newBenchMachine(b, 0)
	submit := mustEncode(b, w.now, submitCmd(benchSpecs(1)...))
	assign := mustEncode(b, w.now, assignCmd(1, 1))
	b.ReportAllocs()
	for b.Loop() {
		w.index++
		applyBytes(b, w.m, w.index, submit)
		w.index++
		t := applyBytes(b, w.m, w.index, assign).Results[0].Tasks[0]
		complete := mustEncode(b, w.now, completeCmd("w", &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: 1}))
		w.index++
		applyBytes(b, w.m, w.index, complete)
	}
}

// BenchmarkShapes is like BenchmarkLifecycle for realistic tasks, with 8,000 tasks waiting and
// retention at its limit. It includes decoding, but not encoding.
func BenchmarkShapes(b *testing.B) {
	for _, shape := range []string{"bare", "ordinary", "keyed"} {
		b.Run(shape, func(b *testing.B) {
			w := newBenchMachine(b, 0)
			spill := fileSpill(b)
			spill.Above = 32 << 20
			w.m.Spill(spill)
			var d Decoder
			var spent time.Duration
			apply := func(c *fsmpb.Command) *Applied {
				w.now += Millisecond
				entry, start := mustEncode(b, w.now, c), time.Now()
				e, err := d.Entry(entry)
				if err != nil {
					b.Fatal(err)
				}
				a := w.applyDecoded(e)
				d.Reset()
				spent += time.Since(start)
				return a
			}
			round := func() {
				apply(submitCmd(shapedSpecs(shape, int(w.m.lastTaskID), benchBatchSize)...))
				if w.m.lastTaskID < 8000 {
					return
				}
				items := make([]*fsmpb.Completion, 0, benchBatchSize)
				for _, t := range apply(assignCmd(1, benchBatchSize)).Results[0].Tasks {
					items = append(items, &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: 1})
				}
				apply(completeCmd("w", items...))
			}
			for w.m.retention.removedTaskCount == 0 {
				round()
			}
			spent = 0
			for b.Loop() {
				round()
			}
			b.ReportMetric(float64(spent.Nanoseconds())/float64(b.N*benchBatchSize), "ns/task")
		})
	}
}

// BenchmarkRestart measures reading the local snapshot and the index cache of a million waiting
// tasks in 100 queues.
func BenchmarkRestart(b *testing.B) {
	const tasks = 1_000_000
	for _, shape := range []string{"bare", "ordinary", "keyed", "delayed"} {
		b.Run(shape, func(b *testing.B) {
			w, disk := newTestMachine(b), new(fakeDisk)
			w.m.Spill(disk.spill(0))
			for n := 0; n < tasks; n += benchBatchSize {
				specs := shapedSpecs(shape, n, benchBatchSize)
				for i, s := range specs {
					s.Queue, s.Payload = "q"+strconv.Itoa(i%100), s.Payload[:8]
				}
				w.now += Millisecond
				w.applyDecoded(&Entry{Level: 1, Term: 1, Now: w.now, Commands: []*fsmpb.Command{submitCmd(specs...)}})
			}
			s := w.m.SnapshotWithIndexes()
			local, cache := disk.writeLocalSnapshot(b, s), writeIndexCache(b, s)
			w.m, s = nil, nil
			before := liveHeap()
			for b.Loop() {
				var err error
				if w.m, err = disk.restoreCached(local, cache, 0); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(liveHeap()-before)/tasks, "heap-B/task")
			b.ReportMetric(float64(len(cache))/tasks, "cache-B/task")
			runtime.KeepAlive([]any{w, disk, local, cache})
		})
	}
}

// BenchmarkStore packs a million ordinary tasks of 1 KiB into a file, and then reads and deletes
// each task. It includes the resulting compaction.
func BenchmarkStore(b *testing.B) {
	const tasks, entry = 1_000_000, 250
	for _, order := range []string{"sequential", "random"} {
		b.Run(order, func(b *testing.B) {
			w := newTestMachine(b)
			w.apply(submitCmd(shapedSpecs("ordinary", 0, 1)...))
			template, ids := *w.task(1), rand.New(rand.NewPCG(1, 1)).Perm(tasks)
			template.Payload = make([]byte, 1<<10)
			if order == "sequential" {
				slices.Sort(ids)
			}
			for b.Loop() {
				m, start := New(), time.Now()
				m.Spill(fileSpill(b))
				m.setStoresExclusive(true)
				for id := range uint64(tasks) {
					m.tasks.Set(id, &template)
					if id%entry == 0 {
						m.tasks.PackAndCompact()
					}
				}
				written := time.Now()
				for i, id := range ids {
					m.tasks.Get(uint64(id))
					m.tasks.Delete(uint64(id))
					if i%entry == 0 {
						m.tasks.PackAndCompact()
					}
				}
				b.ReportMetric(float64(written.Sub(start))/tasks, "write-ns/task")
				b.ReportMetric(float64(time.Since(written))/tasks, "read-ns/task")
			}
		})
	}
}

// BenchmarkDue measures making a million spilled tasks ready, which are due at random times within
// one second.
func BenchmarkDue(b *testing.B) {
	const tasks = 1_000_000
	for b.Loop() {
		b.StopTimer()
		w := newTestMachine(b)
		w.raiseLevel()
		w.m.Spill(fileSpill(b))
		apply := func(c *fsmpb.Command) {
			w.applyDecoded(&Entry{Level: 1, Term: 1, Now: w.now, Commands: []*fsmpb.Command{c}})
		}
		for n := 0; n < tasks; n += benchBatchSize {
			specs := shapedSpecs("ordinary", n, benchBatchSize)
			for _, s := range specs {
				s.Delay = 1 + rand.Int64N(Second)
			}
			apply(submitCmd(specs...))
		}
		b.StartTimer()
		for w.now += Second; w.m.tasksByDueTime.Len() > 0; {
			apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{Most: 512}}})
		}
	}
}
