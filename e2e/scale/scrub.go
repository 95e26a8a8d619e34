package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const scrubRounds = 3

// upkeepMode selects the masters' background work in one measurement.
type upkeepMode struct {
	name          string
	scrubs, ships bool
}

var upkeepModes = [...]upkeepMode{{"no scrubbing", false, false}, {"continuous scrubbing", true, false}, {"continuous scrubbing and log shipping", true, true}}

// measureScrub compares three kinds of masters: those that scrub at the default rate almost
// continuously, those that also ship their log, and those that do neither. The queue has a backlog,
// so that there are tasks on disk to read.
func (b *bench) measureScrub(ctx context.Context) error {
	roundCount := scrubRounds
	if b.short {
		roundCount = 1
	}
	var perSecond, scrubbed, shipped [len(upkeepModes)][]float64
	for i := range len(upkeepModes) * roundCount {
		k := (i + i/len(upkeepModes)) % len(upkeepModes) // rotate the order in each round
		n, read, written, err := b.runWithUpkeep(ctx, upkeepModes[k])
		if err != nil {
			return err
		}
		b.logf("%s: %.0f/s, scrubbed %.1f MiB/s, shipped %.1f MiB/s", upkeepModes[k].name, n, read, written)
		perSecond[k] = append(perSecond[k], n)
		scrubbed[k] = append(scrubbed[k], read)
		shipped[k] = append(shipped[k], written)
	}
	what := fmt.Sprintf("lifecycles/s with %s queued, ", formatCount(b.queued))
	base := median(perSecond[0])
	b.reportFigure(what+upkeepModes[0].name, base, "/s")
	b.reportWithTarget(what+upkeepModes[1].name, median(perSecond[1]), "/s", atLeast(0.95*base))
	b.reportFigure("scrubbed by each master meanwhile", median(scrubbed[1]), "MiB/s")
	b.reportWithTarget(what+upkeepModes[2].name, median(perSecond[2]), "/s", atLeast(0.95*base))
	b.reportFigure("shipped by the leader meanwhile", median(shipped[2]), "MiB/s")
	return nil
}

// runWithUpkeep measures one cluster. It returns lifecycles per second, the MiB per second that
// each master scrubbed, and the MiB per second that the leader shipped.
func (b *bench) runWithUpkeep(ctx context.Context, u upkeepMode) (perSecond, scrubbed, shipped float64, err error) {
	args := []string{"--scrub-rate", "0B"}
	if u.scrubs {
		args = []string{"--scrub-interval", "1s"}
	}
	if u.ships {
		store, _, err := localcluster.MakeRunDir(b.data)
		if err != nil {
			return 0, 0, 0, err
		}
		defer os.RemoveAll(store)
		// A short interval keeps the shipping of the measured entries inside the measurement.
		args = append(args, "--backup-store", store, "--backup-log-interval", "2s")
	}
	err = b.withCluster(ctx, 3, args, func(ctx context.Context, c *localcluster.Cluster) error {
		cfg := b.batchedLoad(c)
		cfg.Producers, cfg.Slots = backlogProducers, backlogSlots
		cfg.Backlog, cfg.Fill = b.queued+cfg.Producers*cfg.Batch+cfg.Slots, true
		cfg.Filled = func(ctx context.Context) error { return waitForSnapshots(ctx, c) }
		cfg.During = func(ctx context.Context, _ *loadgen.Gaps) error {
			before, err := summedCounters(ctx, c)
			startTime := time.Now()
			if err == nil {
				_, err = countSnapshotsDuring(ctx, c, cfg.Duration)
			}
			if err != nil {
				return err
			}
			after, err := summedCounters(ctx, c)
			rate := func(name string) float64 { return mib(after[name]-before[name]) / time.Since(startTime).Seconds() }
			scrubbed, shipped = rate("scrubbed_bytes")/float64(len(c.Masters())), rate("backup_bytes")
			return err
		}
		o, err := b.runStrictLoad(ctx, c, cfg)
		perSecond = o.perSecond
		return err
	})
	return perSecond, scrubbed, shipped, err
}

// summedCounters sums the masters' counters. It retries, because a busy master may not respond in
// time.
func summedCounters(ctx context.Context, c *localcluster.Cluster) (map[string]int64, error) {
	sum := make(map[string]int64)
	for _, m := range c.Masters() {
		err := localcluster.Poll(ctx, 10*time.Millisecond, m.Name+" answers", func() bool {
			s, err := m.AwaitStatus(ctx)
			for name, n := range s.GetCounters() {
				sum[name] += int64(n)
			}
			return err == nil
		})
		if err != nil {
			return nil, err
		}
	}
	return sum, nil
}
