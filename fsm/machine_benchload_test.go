package fsm

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// loadGenerator produces entries like those of a leader under load. Each has the completions of
// four workers, one submit of 500 tasks, and their assignments. It reuses its memory.
type loadGenerator struct {
	w           *testMachine
	decoder     Decoder
	entry       Entry
	completions []*fsmpb.Complete
	submit      *fsmpb.Command
	assigned    uint64
	interval    int64 // the time between two entries
	buf         []byte
}

const loadWorkers = 4

// newLoadGenerator returns a generator that spreads its tasks over the given numbers of queues and
// concurrency keys. keys may be 0. Each worker serves a subset of the queues.
func newLoadGenerator(w *testMachine, queues, keys int) *loadGenerator {
	l := &loadGenerator{w: w, interval: Millisecond, entry: Entry{Header: Header{Level: 1, Term: 1}}, submit: submitCmd(benchSpecs(benchBatchSize)...)}
	l.submit.Call = &fsmpb.Call{Client: make([]byte, 16)}
	served := make([][]*fsmpb.QueueWeight, loadWorkers)
	for i := range max(queues, loadWorkers) {
		served[i%loadWorkers] = append(served[i%loadWorkers], &fsmpb.QueueWeight{Queue: loadQueueName(i % queues)})
	}
	for i := range loadWorkers {
		name := string(rune('a' + i))
		w.do(openCmd(&fsmpb.OpenSession{Worker: name, Boot: "x", Slots: benchBatchSize, Queues: served[i]}))
		items := make([]*fsmpb.Completion, benchBatchSize/loadWorkers)
		for j := range items {
			items[j] = &fsmpb.Completion{Digest: 1}
		}
		c := completeCmd(name, items...)
		c.GetComplete().Boot = "x"
		l.completions = append(l.completions, c.GetComplete())
		l.entry.Commands = append(l.entry.Commands, c)
	}
	l.entry.Commands = append(l.entry.Commands, l.submit)
	for i := range loadWorkers {
		l.entry.Commands = append(l.entry.Commands, assignCmd(uint64(i+1), benchBatchSize/loadWorkers))
	}
	l.spreadTasks(queues, keys)
	return l
}

func loadQueueName(i int) string { return "bench-" + strconv.Itoa(i) }

// spreadTasks sets the queues and concurrency keys of the next submit's tasks.
func (l *loadGenerator) spreadTasks(queues, keys int) {
	for i, spec := range l.submit.GetSubmit().Tasks {
		spec.Queue = loadQueueName(i % queues)
		if keys > 0 {
			spec.ConcurrencyKey = "key-" + strconv.Itoa((int(l.submit.Call.Seq)*benchBatchSize+i)%keys)
		}
	}
}

// applyNext encodes and applies the next entry.
func (l *loadGenerator) applyNext(tb testing.TB) {
	l.submit.Call.Seq++
	l.submit.Call.AckedBelow = l.submit.Call.Seq
	binary.BigEndian.PutUint64(l.submit.Call.Client, l.submit.Call.Seq%8)
	l.entry.Now = testStartTime + int64(l.submit.Call.Seq)*l.interval
	var err error
	if l.buf, err = EncodeEntry(l.buf[:0], &l.entry); err != nil {
		tb.Fatal(err)
	}
	a := l.apply(tb, l.buf)
	for i, c := range l.completions {
		for j, t := range a.Results[loadWorkers+1+i].Tasks {
			c.Items[j].Task, c.Items[j].Fence = t.ID, t.Fence
			l.assigned++
		}
	}
}

func (l *loadGenerator) apply(tb testing.TB, entry []byte) *Applied {
	e, err := l.decoder.Entry(entry)
	if err != nil {
		tb.Fatal(err)
	}
	defer l.decoder.Reset()
	l.w.index++
	return l.w.m.Apply(l.w.index, 1, e)
}

// BenchmarkLoad measures the lifecycle of tasks under load, while retention removes as many records
// as are added. The cases are an empty queue, a million queued tasks, ordinary tasks in many
// queues, and many concurrency keys. The CPU time includes garbage collection and the encoding of
// the entries.
func BenchmarkLoad(b *testing.B) {
	for _, c := range []struct {
		name                  string
		backlog, queues, keys int
	}{
		{"backlog=0", 0, 1, 0},
		{"backlog=1000000", 1_000_000, 1, 0},
		{"queues=100", 0, 100, 0},
		{"keys=10000", 0, 1, 10_000},
	} {
		b.Run(c.name, func(b *testing.B) { benchmarkLoad(b, c.backlog, c.queues, c.keys) })
	}
}

func benchmarkLoad(b *testing.B, backlog, queues, keys int) {
	w := newTestMachine(b)
	w.raiseLevel()
	spill := fileSpill(b)
	spill.Above = 32 << 20
	w.m.Spill(spill)
	l := newLoadGenerator(w, queues, keys)
	if queues > 1 {
		l.submit.GetSubmit().Tasks = shapedSpecs("ordinary", 0, benchBatchSize)
		l.spreadTasks(queues, keys)
	}
	queued := mustEncode(b, testStartTime, submitCmd(l.submit.GetSubmit().Tasks...))
	for range backlog / benchBatchSize {
		l.apply(b, queued)
	}
	retained := min(queues*DefaultRetainCount, DefaultRetainAll)
	for range (5*retained/4 + backlog) / benchBatchSize {
		l.applyNext(b)
	}
	b.ReportAllocs()
	before, assigned := cpuNanos(), l.assigned
	for b.Loop() {
		l.applyNext(b)
		if keys > 0 {
			l.spreadTasks(queues, keys)
		}
	}
	b.ReportMetric(float64(cpuNanos()-before)/float64(b.N*benchBatchSize), "cpu-ns/task")
	if done := w.m.FinishedTasks(); done != retained || l.assigned-assigned != uint64(b.N*benchBatchSize) {
		b.Fatalf("%d records are kept, %d of %d tasks were assigned", done, l.assigned-assigned, b.N*benchBatchSize)
	}
}

// BenchmarkKeyed measures the steady state of 10,000 tasks a second with idempotency keys of 36
// bytes. Each entry creates as many keys as its tick expires. The tick has the lowest limit that a
// leader would give it at this rate of submits. The reported bytes per key are the growth of the
// live heap and of the packed blocks during the second half of the idempotency window.
func BenchmarkKeyed(b *testing.B) {
	for _, c := range []struct {
		window time.Duration
		queues int
	}{{5 * time.Minute, 1}, {5 * time.Minute, 100}, {30 * time.Minute, 1}} {
		b.Run(fmt.Sprintf("window=%v/queues=%d", c.window, c.queues), func(b *testing.B) { benchmarkKeyed(b, int64(c.window), c.queues) })
	}
}

func benchmarkKeyed(b *testing.B, window int64, queues int) {
	w := newTestMachine(b)
	w.raiseLevel()
	spill := fileSpill(b)
	spill.Above = 32 << 20
	w.m.Spill(spill)
	l := newLoadGenerator(w, queues, 0)
	l.interval = benchBatchSize * Second / 10_000
	l.entry.Commands = append(l.entry.Commands, limitedTickCmd(2*benchBatchSize))
	for i := range queues {
		w.do(windowCmd(loadQueueName(i), window))
	}
	key := uint64(1e17)
	run := func(entries int64) {
		for range entries {
			for _, spec := range l.submit.GetSubmit().Tasks {
				key++
				spec.RequestId = "order-confirmation" + strconv.FormatUint(key, 10)
			}
			l.applyNext(b)
		}
	}
	sizes := func() (heap, blocks float64) {
		return float64(liveHeap()), float64(w.m.requests.Stats().Bytes)
	}
	entries := window / l.interval
	live := entries * benchBatchSize
	run(entries / 2)
	halfHeap, halfBlocks := sizes()
	run(entries/2 + entries/10)
	heap, blocks := sizes()
	b.ReportAllocs()
	before := cpuNanos()
	for b.Loop() {
		run(1)
	}
	b.ReportMetric(float64(cpuNanos()-before)/float64(b.N*benchBatchSize), "cpu-ns/task")
	b.ReportMetric((heap-halfHeap)/float64(live/2), "heap-B/key")
	b.ReportMetric((blocks-halfBlocks)/float64(live/2), "disk-B/key")
	b.ReportMetric(heap/(1<<20), "heap-MiB")
	if got := int64(w.m.RequestIDs()); got != live {
		b.Fatalf("%d keys are stored, want %d", got, live)
	}
}

// cpuNanos returns the CPU time that the process has used, in nanoseconds.
func cpuNanos() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return u.Utime.Nano() + u.Stime.Nano()
}
