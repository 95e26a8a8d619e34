package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	// maxCostIncreasePercent is how much more a lifecycle may cost with any backlog than with an
	// empty queue.
	maxCostIncreasePercent = 20
	// backlogRounds is how often each backlog size is measured. The sizes alternate, because a
	// shared machine may be half as fast a minute later.
	backlogRounds = 3
	// longRunFactor multiplies the measurement time of the largest backlog. With a million queued
	// tasks, each master writes a snapshot about every half minute, so a shorter measurement would
	// contain either none of the snapshots or all of them.
	longRunFactor = 3
	// backlogProducers concurrent calls submit as fast as backlogSlots slots complete tasks. With
	// only eight producers, a backlog of a million shrinks by half during the measurement.
	backlogProducers, backlogSlots = 24, 3000
)

// backlogSizes returns the numbers of queued tasks to compare.
func (b *bench) backlogSizes() []int {
	levels := []int{0}
	for n := 10_000; n <= b.queued; n *= 10 {
		levels = append(levels, n)
	}
	if last := levels[len(levels)-1]; last != b.queued && last > 0 {
		levels = append(levels, b.queued)
	}
	return levels
}

// backlogResult is the result of one run of the load with a backlog.
type backlogResult struct {
	loadResult
	fillRate  float64 // submits per second while the backlog was filled
	snapshots float64 // written by all masters while the load was measured
	peakRSS   int64   // peak RSS of the largest master, in bytes
}

func (t backlogResult) costMicros() float64 { return float64(t.cost) / float64(time.Microsecond) }

// measureBacklog measures the batched load with growing backlogs, and compares each with the empty
// queue of the same round.
func (b *bench) measureBacklog(ctx context.Context) error {
	levels, seen := b.backlogSizes(), map[int][]backlogResult{}
	for i := range backlogRounds {
		if b.short && i > 0 {
			break
		}
		for _, n := range levels {
			o, err := b.runWithBacklog(ctx, n)
			if err != nil {
				return err
			}
			b.logf("%s queued: %.1f µs of CPU for each of %.0f lifecycles/s, %.0f snapshots", formatCount(n), o.costMicros(), o.perSecond, o.snapshots)
			seen[n] = append(seen[n], o)
		}
	}
	for _, n := range levels {
		medianOf := func(value func(o, empty backlogResult) float64) float64 {
			all := make([]float64, len(seen[n]))
			for i, o := range seen[n] {
				all[i] = value(o, seen[0][i])
			}
			return median(all)
		}
		b.reportFigure(costFigureName(n), medianOf(func(o, _ backlogResult) float64 { return o.costMicros() }), "µs")
		b.reportFigure(fmt.Sprintf("lifecycles/s with %s queued", formatCount(n)), medianOf(func(o, _ backlogResult) float64 { return o.perSecond }), "/s")
		if n == 0 {
			continue
		}
		b.reportFigure(fmt.Sprintf("submits/s until %s are queued", formatCount(n)), medianOf(func(o, _ backlogResult) float64 { return o.fillRate }), "/s")
		b.reportFigure(fmt.Sprintf("snapshots written with %s queued", formatCount(n)), medianOf(func(o, _ backlogResult) float64 { return o.snapshots }), "")
		largest := slices.MaxFunc(seen[n], func(x, y backlogResult) int { return cmp.Compare(x.peakRSS, y.peakRSS) }).peakRSS
		b.reportWithTarget(fmt.Sprintf("most that a master's RSS was with %s queued", formatCount(n)), mib(largest), "MiB", b.targetAtMillion(atMost(1024)))
		b.reportWithTarget(fmt.Sprintf("still queued of %s in the end", formatCount(n)),
			medianOf(func(o, _ backlogResult) float64 { return 100 * float64(o.Unfinished-backlogSlots) / float64(n) }), "%", atLeast(90))
		b.reportWithTarget(fmt.Sprintf("lifecycles/s with %s queued against empty", formatCount(n)),
			medianOf(func(o, empty backlogResult) float64 { return 100 * o.perSecond / empty.perSecond }), "%", atLeast(80))
		b.reportWithTarget(fmt.Sprintf("cost with %s queued against empty", formatCount(n)),
			medianOf(func(o, empty backlogResult) float64 { return 100 * o.costMicros() / empty.costMicros() }), "%", atMost(100+maxCostIncreasePercent))
	}
	return nil
}

// runWithBacklog measures the load while its queue holds a constant backlog of at least n tasks. It
// first waits for the snapshots that filling the queue triggers.
func (b *bench) runWithBacklog(ctx context.Context, n int) (o backlogResult, err error) {
	err = b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		cfg := b.batchedLoad(c)
		cfg.Producers, cfg.Slots = backlogProducers, backlogSlots
		if n > 0 { // allow for tasks that are being submitted or running, so that at least n are queued
			cfg.Backlog, cfg.Fill = n+cfg.Producers*cfg.Batch+cfg.Slots, true
		}
		if n == b.queued {
			cfg.Duration *= longRunFactor
		}
		startTime := time.Now()
		cfg.Filled = func(ctx context.Context) error {
			o.fillRate = float64(n) / time.Since(startTime).Seconds()
			return waitForSnapshots(ctx, c)
		}
		cfg.During = func(ctx context.Context, _ *loadgen.Gaps) error {
			written, err := countSnapshotsDuring(ctx, c, cfg.Duration)
			o.snapshots, o.peakRSS = float64(written), clusterUsage(c).PeakRSS
			return err
		}
		o.loadResult, err = b.runLoad(ctx, c, cfg)
		return err
	})
	return o, err
}

func costFigureName(n int) string {
	return fmt.Sprintf("masters' CPU per lifecycle with %s queued", formatCount(n))
}

// formatCount abbreviates a number, as in "10 k" or "1 M".
func formatCount(n int) string {
	switch {
	case n >= 1_000_000 && n%100_000 == 0:
		return fmt.Sprintf("%g M", float64(n)/1e6)
	case n >= 1000 && n%1000 == 0:
		return fmt.Sprintf("%d k", n/1000)
	}
	return fmt.Sprint(n)
}
