package fsm

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// spreadLoad generates a load in batches of 500 tasks over several queues and concurrency keys. Its
// payloads are incompressible.
type spreadLoad struct {
	*testMachine
	specs    []*fsmpb.TaskSpec
	d        Decoder
	buf      []byte
	done     int64
	interval int64 // the time between two entries
}

func newSpreadLoad(tb testing.TB, queues, keys int) *spreadLoad {
	s := &spreadLoad{testMachine: newTestMachine(tb), interval: Millisecond}
	for i := range loadWorkers {
		o := &fsmpb.OpenSession{Worker: "bench-" + strconv.Itoa(i), Boot: "0123456789abcdef", Slots: benchBatchSize}
		for j := range queues {
			if queues < loadWorkers || j%loadWorkers == i { // a session names at most 64 queues
				o.Queues = append(o.Queues, &fsmpb.QueueWeight{Queue: "q" + strconv.Itoa(j)})
			}
		}
		s.do(openCmd(o))
	}
	rnd := rand.New(rand.NewPCG(1, 2))
	for i := range max(benchBatchSize, keys) {
		spec := &fsmpb.TaskSpec{Queue: "q" + strconv.Itoa(i%queues), Kind: "noop", Payload: make([]byte, 256)}
		for j := 0; j < len(spec.Payload); j += 8 {
			binary.LittleEndian.PutUint64(spec.Payload[j:], rnd.Uint64())
		}
		if keys > 0 {
			spec.ConcurrencyKey = fmt.Sprintf("customer-%d", i%keys)
		}
		s.specs = append(s.specs, spec)
	}
	return s
}

// apply encodes, decodes and applies an entry, as a master does.
func (s *spreadLoad) apply(tb testing.TB, commands ...*fsmpb.Command) *Applied {
	e, err := EncodeEntry(s.buf[:0], &Entry{Level: 1, Term: 1, Now: s.now, Commands: commands})
	if err != nil {
		tb.Fatal(err)
	}
	s.buf = e
	entry, err := s.d.Entry(e)
	if err != nil {
		tb.Fatal(err)
	}
	s.index++
	a := s.m.Apply(s.index, 1, entry)
	s.d.Reset()
	return a
}

// runBatch submits, assigns and completes one batch.
func (s *spreadLoad) runBatch(tb testing.TB) {
	at := int(s.done) % len(s.specs)
	s.now += s.interval
	s.apply(tb, submitCmd(s.specs[at:at+benchBatchSize]...))
	var assign, complete []*fsmpb.Command
	for i := range loadWorkers {
		assign = append(assign, assignCmd(uint64(i+1), benchBatchSize/loadWorkers))
	}
	s.now += s.interval
	for i, r := range s.apply(tb, assign...).Results {
		items := make([]*fsmpb.Completion, len(r.Tasks))
		for j, t := range r.Tasks {
			items[j] = &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: t.ID * 0x9e3779b97f4a7c15}
		}
		s.done += int64(len(items))
		complete = append(complete, completeCmd("bench-"+strconv.Itoa(i)+"/0123456789abcdef", items...))
	}
	s.now += s.interval
	s.apply(tb, complete...)
}

// BenchmarkSpread measures the lifecycle of tasks that are spread over many queues or many
// concurrency keys, while retention removes as many records as are added. Records are packed only
// in the cases that retain them for long.
func BenchmarkSpread(b *testing.B) {
	for _, tt := range []struct {
		name         string
		queues, keys int
		step         int64
	}{{"one", 1, 0, Millisecond}, {"queues", 100, 0, Millisecond}, {"keys", 1, 10_000, Millisecond}, {"packed", 1, 0, Second}, {"packed-queues", 100, 0, Second}} {
		b.Run(tt.name, func(b *testing.B) {
			s := newSpreadLoad(b, tt.queues, tt.keys)
			s.interval = tt.step
			for i := range tt.queues {
				kept := &fsmpb.QueueSettings{RetainCount: new(uint64(DefaultRetainCount / tt.queues))}
				s.apply(b, queueCmd(&fsmpb.SetQueue{Queue: "q" + strconv.Itoa(i), Settings: kept}))
			}
			for range 5 * DefaultRetainCount / 4 / benchBatchSize {
				s.runBatch(b)
			}
			b.ReportAllocs()
			runtime.GC()
			before := cpuNanos()
			for b.Loop() {
				s.runBatch(b)
			}
			b.ReportMetric(float64(cpuNanos()-before)/float64(b.N*benchBatchSize), "cpu-ns/task")
			if s.done != int64(s.m.lastTaskID) {
				b.Fatalf("%d of %d tasks are done", s.done, s.m.lastTaskID)
			}
		})
	}
}

// TestFinishedMemory bounds the total memory of a succeeded task, including indexes.
func TestFinishedMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const tasks = 90_000
	for _, tt := range []struct {
		queues int
		most   float64
		why    string
	}{
		{1, 476, "256 payload, 160 in its head, 16 in its summary, 10 for where that is, 10 in the indexes"},
		{100, 516, "40 more in the index of its queue, where no other task has its time"},
	} {
		s := newSpreadLoad(t, tt.queues, 0)
		s.interval = Second
		s.runBatch(t)
		before := liveHeap()
		for s.done < tasks {
			s.runBatch(t)
		}
		per := float64(liveHeap()-before) / tasks
		t.Logf("%.0f bytes of heap for each of %d succeeded tasks with 256 bytes of payload in %d queues", per, tasks, tt.queues)
		if per > tt.most {
			t.Errorf("%.0f bytes for each task in %d queues, want at most %.0f: %s", per, tt.queues, tt.most, tt.why)
		}
		runtime.KeepAlive(s)
		r := mustRestore(t, snapshotBytes(t, s.m))
		if left := r.tasks.Len() - r.tasks.Stats().Items; left > packed.BlockBytes/(256+256) {
			t.Errorf("after a restart %d tasks in %d queues are not packed", left, tt.queues)
		}
	}
}
