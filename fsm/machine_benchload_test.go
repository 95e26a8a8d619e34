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

// load writes entries as a leader does under load: what four workers have completed, the next 500
// tasks of one call, and their assignments. It reuses its memory.
type load struct {
	w           *table
	decoder     Decoder
	entry       Entry
	completions []*fsmpb.Complete
	submit      *fsmpb.Command
	assigned    uint64
	interval    int64 // between two entries
	buf         []byte
}

const loadWorkers = 4

// newLoad spreads the tasks over queues, and over concurrency keys if there are any. Each worker
// serves a part of the queues.
func newLoad(w *table, queues, keys int) *load {
	l := &load{w: w, interval: Millisecond, entry: Entry{Header: Header{Level: 1, Term: 1}}, submit: submitCmd(benchSpecs(benchBatch)...)}
	l.submit.Call = &fsmpb.Call{Client: make([]byte, 16)}
	served := make([][]*fsmpb.QueueWeight, loadWorkers)
	for i := range max(queues, loadWorkers) {
		served[i%loadWorkers] = append(served[i%loadWorkers], &fsmpb.QueueWeight{Queue: loadQueue(i % queues)})
	}
	for i := range loadWorkers {
		name := string(rune('a' + i))
		w.do(openCmd(&fsmpb.OpenSession{Worker: name, Boot: "x", Slots: benchBatch, Queues: served[i]}))
		items := make([]*fsmpb.Completion, benchBatch/loadWorkers)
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
		l.entry.Commands = append(l.entry.Commands, assignCmd(uint64(i+1), benchBatch/loadWorkers))
	}
	l.spread(queues, keys)
	return l
}

func loadQueue(i int) string { return "bench-" + strconv.Itoa(i) }

// spread sets the queues and keys of a call's tasks.
func (l *load) spread(queues, keys int) {
	for i, spec := range l.submit.GetSubmit().Tasks {
		spec.Queue = loadQueue(i % queues)
		if keys > 0 {
			spec.ConcurrencyKey = "key-" + strconv.Itoa((int(l.submit.Call.Seq)*benchBatch+i)%keys)
		}
	}
}

// next applies the next entry.
func (l *load) next(tb testing.TB) {
	l.submit.Call.Seq++
	l.submit.Call.AckedBelow = l.submit.Call.Seq
	binary.BigEndian.PutUint64(l.submit.Call.Client, l.submit.Call.Seq%8)
	l.entry.Now = epochStart + int64(l.submit.Call.Seq)*l.interval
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

func (l *load) apply(tb testing.TB, entry []byte) *Applied {
	e, err := l.decoder.Entry(entry)
	if err != nil {
		tb.Fatal(err)
	}
	defer l.decoder.Reset()
	l.w.index++
	return l.w.m.Apply(l.w.index, 1, e)
}

// BenchmarkLoad is a lifecycle under load while retention removes as many records as are added:
// with an empty queue, with a million queued tasks, and with ordinary tasks spread over many queues, or
// with many concurrency keys. The CPU time includes garbage collection and the encoding of the entries.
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
	w := newTable(b)
	w.raise()
	spill := fileSpill(b)
	spill.Above = 32 << 20
	w.m.Spill(spill)
	l := newLoad(w, queues, keys)
	if queues > 1 {
		l.submit.GetSubmit().Tasks = shapedSpecs("ordinary", 0, benchBatch)
		l.spread(queues, keys)
	}
	queued := encoded(b, epochStart, submitCmd(l.submit.GetSubmit().Tasks...))
	for range backlog / benchBatch {
		l.apply(b, queued)
	}
	most := min(queues*DefaultRetainCount, DefaultRetainAll)
	for range (5*most/4 + backlog) / benchBatch {
		l.next(b)
	}
	b.ReportAllocs()
	before, assigned := cpu(), l.assigned
	for b.Loop() {
		l.next(b)
		if keys > 0 {
			l.spread(queues, keys)
		}
	}
	b.ReportMetric(float64(cpu()-before)/float64(b.N*benchBatch), "cpu-ns/task")
	if done := w.m.FinishedTasks(); done != most || l.assigned-assigned != uint64(b.N*benchBatch) {
		b.Fatalf("%d records are kept, %d of %d tasks were assigned", done, l.assigned-assigned, b.N*benchBatch)
	}
}

// BenchmarkKeyed is the steady state of 10,000 tasks a second with idempotency keys of 36 bytes: each entry creates as
// many keys as its tick drops. That tick has the least limit that a leader gives it beside so many submits. The
// bytes are the growth of the live heap and of the blocks over the second half of the window, for each key.
func BenchmarkKeyed(b *testing.B) {
	for _, c := range []struct {
		window time.Duration
		queues int
	}{{5 * time.Minute, 1}, {5 * time.Minute, 100}, {30 * time.Minute, 1}} {
		b.Run(fmt.Sprintf("window=%v/queues=%d", c.window, c.queues), func(b *testing.B) { benchmarkKeyed(b, int64(c.window), c.queues) })
	}
}

func benchmarkKeyed(b *testing.B, window int64, queues int) {
	w := newTable(b)
	w.raise()
	spill := fileSpill(b)
	spill.Above = 32 << 20
	w.m.Spill(spill)
	l := newLoad(w, queues, 0)
	l.interval = benchBatch * Second / 10_000
	l.entry.Commands = append(l.entry.Commands, limitedTickCmd(2*benchBatch))
	for i := range queues {
		w.do(windowCmd(loadQueue(i), window))
	}
	key := uint64(1e17)
	run := func(entries int64) {
		for range entries {
			for _, spec := range l.submit.GetSubmit().Tasks {
				key++
				spec.RequestId = "order-confirmation" + strconv.FormatUint(key, 10)
			}
			l.next(b)
		}
	}
	sizes := func() (heap, blocks float64) {
		return float64(liveHeap()), float64(w.m.requests.Stats().Bytes)
	}
	entries := window / l.interval
	live := entries * benchBatch
	run(entries / 2)
	halfHeap, halfBlocks := sizes()
	run(entries/2 + entries/10)
	heap, blocks := sizes()
	b.ReportAllocs()
	before := cpu()
	for b.Loop() {
		run(1)
	}
	b.ReportMetric(float64(cpu()-before)/float64(b.N*benchBatch), "cpu-ns/task")
	b.ReportMetric((heap-halfHeap)/float64(live/2), "heap-B/key")
	b.ReportMetric((blocks-halfBlocks)/float64(live/2), "disk-B/key")
	b.ReportMetric(heap/(1<<20), "heap-MiB")
	if got := int64(w.m.RequestIDs()); got != live {
		b.Fatalf("%d keys are stored, want %d", got, live)
	}
}

// cpu returns the processor's time that the process has used, in nanoseconds.
func cpu() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return u.Utime.Nano() + u.Stime.Nano()
}
