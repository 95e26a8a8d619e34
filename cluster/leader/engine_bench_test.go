package leader

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// newBenchRig returns a rig for benchmarks. Its fake Raft applies entries on one goroutine without
// a disk, so the benchmarks measure only the engine and the state machine, which is the upper limit
// for one master.

func newBenchRig(b *testing.B, latency time.Duration) *rig {
	b.Helper()
	r := newIdleRig(b, nil, systemTimeSource())
	r.raft.skipChecks, r.raft.latency = true, latency
	r.begin(1)
	b.Cleanup(r.close)
	return r
}

// BenchmarkPropose measures concurrent callers that each submit one task per call.
func BenchmarkPropose(b *testing.B) {
	for _, callers := range []int{1, 64, 256} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			r := newBenchRig(b, 0)
			var left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					for left.Add(-1) >= 0 {
						if _, _, err := r.e.Propose(context.Background(), submitTo("q", 1)); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.ReportMetric(float64(r.e.counters.commands.Load())/float64(r.e.counters.entries.Load()), "commands/entry")
		})
	}
}

// BenchmarkLifecycle measures a task's submit, assignment to a stream, completion and outcome. One
// operation is one task. Each stream serves a subset of the queues.
func BenchmarkLifecycle(b *testing.B) {
	for _, load := range []struct{ batch, queues int }{{1, 1}, {500, 1}, {500, 100}} {
		b.Run(fmt.Sprintf("batch=%d/queues=%d", load.batch, load.queues), func(b *testing.B) {
			r := newBenchRig(b, 0)
			const producers, streams = 64, 4
			batch, served := load.batch, make([][]string, streams)
			for i := range max(load.queues, streams) {
				served[i%streams] = append(served[i%streams], fmt.Sprint("q", i%load.queues))
			}
			var settled atomic.Int64
			ctx, cancel := context.WithCancel(context.Background())
			var workers sync.WaitGroup
			for i := range streams {
				h := hello(fmt.Sprint("w", i), "b", 256, served[i]...)
				h.TTL = time.Hour
				s, err := r.e.Attach(ctx, h)
				if err != nil {
					b.Fatal(err)
				}
				workers.Go(func() { completeAll(ctx, s, &settled) })
			}
			var left atomic.Int64
			left.Store(int64(b.N))
			b.ReportAllocs()
			b.ResetTimer()
			var wg sync.WaitGroup
			for range producers {
				wg.Go(func() {
					for {
						n := left.Add(-int64(batch)) + int64(batch)
						if n <= 0 {
							return
						}
						c := submitTo("q", int(min(n, int64(batch))))
						for i, task := range c.GetSubmit().Tasks {
							task.Queue = fmt.Sprint("q", i%load.queues)
						}
						if _, _, err := r.e.Propose(ctx, c); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			look := time.NewTicker(100 * time.Microsecond)
			for settled.Load() < int64(b.N) {
				<-look.C
			}
			look.Stop()
			b.StopTimer()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "lifecycles/s")
			b.ReportMetric(float64(b.N)/float64(r.e.counters.entries.Load()), "tasks/entry")
			cancel()
			workers.Wait()
		})
	}
}

// completeAll acts as a worker that completes every task immediately.
func completeAll(ctx context.Context, s *Stream, settled *atomic.Int64) {
	for {
		batch, err := s.Next(ctx)
		if err != nil {
			return
		}
		settled.Add(int64(len(batch.Outcomes)))
		if len(batch.Assignments) == 0 {
			continue
		}
		items := make([]*fsmpb.Completion, len(batch.Assignments))
		for i, t := range batch.Assignments {
			items[i] = &fsmpb.Completion{Task: t.ID, Fence: t.Fence}
		}
		if s.Report(ctx, items, nil, nil) != nil {
			return
		}
	}
}

// BenchmarkIdleWorkers measures the cost of a task with 10,000 idle workers attached.
func BenchmarkIdleWorkers(b *testing.B) {
	r := newBenchRig(b, 0)
	var wg sync.WaitGroup
	for i := range 10_000 {
		h := hello(fmt.Sprint("w", i), "b", 8, "q")
		h.TTL = time.Hour
		wg.Go(func() {
			if _, err := r.e.Attach(context.Background(), h); err != nil {
				b.Error(err)
			}
		})
	}
	wg.Wait()
	b.ReportAllocs()
	for b.Loop() {
		if _, _, err := r.e.Propose(context.Background(), submitTo("q", 1)); err != nil {
			b.Fatal(err)
		}
	}
}
