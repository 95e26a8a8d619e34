package search

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// BenchmarkScheduledFor searches ten million Scheduled tasks, of which every tenth waits for a
// retry. Each operation counts the matches, and finds the first page of 100.
func BenchmarkScheduledFor(b *testing.B) {
	const tasks = 10_000_000
	x := NewIndex()
	var queue index.IDSet
	for id := uint64(1); id <= tasks; id++ {
		x.AddStaged(&queue, id, "mail")
		if id%10 == 0 {
			x.scheduled.idsByReason[record.ForRetry].Add(id)
		}
	}
	for reason, want := range map[record.ScheduledFor]int{record.ForDelay: tasks / 10 * 9, record.ForRetry: tasks / 10} {
		b.Run(reason.String(), func(b *testing.B) {
			for b.Loop() {
				q := x.Query(&fsmpb.TaskFilter{ScheduledFor: uint32(reason)}, tasks, nil)
				q.Require(&queue)
				if got := q.Count(); got != want {
					b.Fatalf("counted %d tasks, want %d", got, want)
				}
				found := 0
				q.Descending(func(uint64) bool {
					found++
					return found < 100
				})
			}
		})
	}
}
