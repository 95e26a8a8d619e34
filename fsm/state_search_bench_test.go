package fsm

import (
	"runtime"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// submitReminders submits n tasks that are due in a day, and packs them.
func submitReminders(w *testMachine, n int) {
	for at := 0; at < n; at += benchBatchSize {
		specs := benchSpecs(benchBatchSize)
		for _, s := range specs {
			s.Payload = s.Payload[:32]
			s.Delay = 24 * Hour
		}
		w.applyDecoded(&Entry{Level: 1, Term: 1, Now: w.now, Commands: []*fsmpb.Command{submitCmd(specs...)}})
		packAll(w.m)
	}
}

func liveHeapBytes() uint64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// BenchmarkDelayedTaskMemory reports the memory that a delayed task with 32 bytes of payload needs.
func BenchmarkDelayedTaskMemory(b *testing.B) {
	const tasks = 1_000_000
	for b.Loop() {
		w := newTestMachine(b)
		w.raiseLevel()
		before := liveHeapBytes()
		submitReminders(w, tasks)
		b.ReportMetric(float64(liveHeapBytes()-before)/tasks, "B/task")
		runtime.KeepAlive(w)
	}
}

// BenchmarkScheduledPage measures the work of a page of SCHEDULED tasks among ten million: a count
// for each reason, and the first 100 tasks of one. One task in a hundred is retrying.
func BenchmarkScheduledPage(b *testing.B) {
	const rounds, retrying = 100, 1000
	w := newTestMachine(b)
	w.raiseLevel()
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: retrying, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	for range rounds {
		submitReminders(w, 99*retrying)
		w.do(submitCmd(benchSpecs(retrying)...))
		var failures []*fsmpb.Failure
		for _, t := range w.do(assignCmd(1, retrying)).Tasks {
			failures = append(failures, &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Error: "no answer", RetryAfter: Hour})
		}
		w.do(failCmd("w/a", failures...))
	}
	for _, selected := range []ScheduledFor{ForDelay, ForRetry} {
		b.Run(selected.String(), func(b *testing.B) {
			for b.Loop() {
				for reason := ForDelay; reason <= ForWorkflow; reason++ {
					w.m.Count(&fsmpb.TaskFilter{Queue: "bench", ScheduledFor: uint32(reason)})
				}
				found := 0
				for range w.m.Find(&fsmpb.TaskFilter{Queue: "bench", ScheduledFor: uint32(selected)}, 0) {
					found++
					if found == 100 {
						break
					}
				}
				if found != 100 {
					b.Fatalf("found %d tasks", found)
				}
			}
		})
	}
}
