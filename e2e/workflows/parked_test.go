package workflows

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
)

var (
	parkedCount = flag.Int("parked", 100_000, "suspended workflows of BenchmarkParked")
	settleTime  = flag.Duration("settle", 90*time.Second, "how long BenchmarkParked lets them settle")
)

// BenchmarkParked suspends many workflows in one cluster, each waiting on a race. It then runs
// ordinary tasks in the same queues, alternating with a second, empty cluster, and reports the
// ratio of the throughputs. It also reports the workflows' attempts beyond the one that each needs.
func BenchmarkParked(b *testing.B) {
	crowded, empty := newEnvWith(b, languages), newEnvWith(b, languages)
	for _, language := range languages {
		crowded.runMany(b, client.Task{Queue: language, Kind: "race"}, *parkedCount)
	}
	must(b, sleep.For(b.Context(), *settleTime))
	for _, language := range languages {
		b.Run(language, func(b *testing.B) {
			const tasks = 20_000
			ordinary := client.Task{Queue: language, Kind: "pad", Payload: []byte("1")}
			var ratios []float64
			for b.Loop() {
				ratios = append(ratios, empty.runMany(b, ordinary, tasks).Seconds()/crowded.runMany(b, ordinary, tasks).Seconds())
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "throughput-ratio")
			extra := -*parkedCount
			for task, err := range crowded.client.List(b.Context(), client.TaskFilter{Queue: language, Kind: "race"}.String()) {
				must(b, err)
				extra += int(task.GetAttempts())
			}
			b.ReportMetric(float64(extra), "extra-attempts")
		})
	}
}

// runMany submits n copies of a task, and returns the time until all of them have finished or are
// suspended.
func (s *testEnv) runMany(b *testing.B, task client.Task, n int) time.Duration {
	start := time.Now()
	for chunk := range slices.Chunk(slices.Repeat([]client.Task{task}, n), 1000) {
		_, err := s.client.SubmitMany(b.Context(), chunk)
		must(b, err)
	}
	must(b, localcluster.Poll(b.Context(), 5*time.Millisecond, "an idle queue", func() bool {
		q, err := s.client.Queue(b.Context(), task.Queue)
		return err == nil && q.GetReady()+q.GetRunning() == 0
	}))
	return time.Since(start)
}
