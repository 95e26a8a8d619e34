package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// runSteadyLoad runs a batched load at the cluster's maximum rate, and fails if the term changes or
// a task is lost.
func runSteadyLoad(ctx context.Context, s *testbed, d time.Duration) error {
	before, err := s.readCounters(ctx)
	if err != nil {
		return err
	}
	var gap time.Duration
	report, err := loadgen.Run(ctx, loadgen.Config{
		Masters: s.Addrs(), Caller: client.Config{ClusterKeyFile: s.keyFile}, Logger: slog.New(slog.DiscardHandler),
		Producers: 8, Batch: 500, Workers: 4, Slots: 4096, Payload: 256, Warmup: time.Second,
		During: func(ctx context.Context, gaps *loadgen.Gaps) error {
			gaps.Reset()
			defer func() { gap = gaps.Longest() }()
			return sleep.For(ctx, d)
		},
	})
	if err != nil {
		return err
	}
	after, err := s.readCounters(ctx)
	if err != nil {
		return err
	}
	elections := after.term - before.term
	fmt.Printf("| duration | tasks/s | snapshots | elections | of them for silence | longest gap | lost |\n|---:|---:|---:|---:|---:|---:|---:|\n")
	fmt.Printf("| %v | %.0f | %d | %d | %d | %d ms | %d |\n", d, float64(report.Completed)/report.Elapsed.Seconds(),
		after.snapshots-before.snapshots, elections, after.silentFailovers-before.silentFailovers, gap.Milliseconds(), report.Lost)
	if elections > 0 || report.Lost > 0 {
		return fmt.Errorf("%d elections and %d lost tasks without any fault", elections, report.Lost)
	}
	return nil
}

// clusterCounters holds the highest term of any master, and counters summed over all masters.
type clusterCounters struct{ term, snapshots, silentFailovers uint64 }

func (tb *testbed) readCounters(ctx context.Context) (c clusterCounters, err error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	err = localcluster.Poll(ctx, thinkTime, "all masters report their status", func() bool {
		c = clusterCounters{}
		for _, m := range tb.Masters() {
			st, err := m.Status(ctx)
			if err != nil {
				return false
			}
			c.term = max(c.term, st.GetTerm())
			c.snapshots += st.GetCounters()["snapshots"]
			c.silentFailovers += st.GetCounters()["silent_leader_failovers"]
		}
		return true
	})
	return c, err
}
