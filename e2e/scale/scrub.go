package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const scrubTurns = 3

// upkeep is the background work of the masters in one measurement.
type upkeep struct {
	name          string
	scrubs, ships bool
}

var upkeeps = [...]upkeep{{"no scrubbing", false, false}, {"continuous scrubbing", true, false}, {"continuous scrubbing and log shipping", true, true}}

// scrub compares masters that scrub at the default rate almost without a pause, and masters that also ship their log,
// with masters that do neither. The queue has a backlog, so that there are tasks on disk to read.
func (b *bench) scrub(ctx context.Context) error {
	turns := scrubTurns
	if b.short {
		turns = 1
	}
	var perSecond, scrubbed, shipped [len(upkeeps)][]float64
	for i := range len(upkeeps) * turns {
		k := (i + i/len(upkeeps)) % len(upkeeps) // each goes first in turn
		n, read, written, err := b.scrubbing(ctx, upkeeps[k])
		if err != nil {
			return err
		}
		b.say("%s: %.0f/s, scrubbed %.1f MiB/s, shipped %.1f MiB/s", upkeeps[k].name, n, read, written)
		perSecond[k], scrubbed[k], shipped[k] = append(perSecond[k], n), append(scrubbed[k], read), append(shipped[k], written)
	}
	what, base := fmt.Sprintf("lifecycles/s with %s queued, ", count(b.queued)), middle(perSecond[0])
	b.note(what+upkeeps[0].name, base, "/s")
	b.judge(what+upkeeps[1].name, middle(perSecond[1]), "/s", atLeast(0.95*base))
	b.note("scrubbed by each master meanwhile", middle(scrubbed[1]), "MiB/s")
	b.judge(what+upkeeps[2].name, middle(perSecond[2]), "/s", atLeast(0.95*base))
	b.note("shipped by the leader meanwhile", middle(shipped[2]), "MiB/s")
	return nil
}

// scrubbing measures one cluster. It returns lifecycles a second, and the MiB a second that a master has scrubbed
// and that the leader has shipped.
func (b *bench) scrubbing(ctx context.Context, u upkeep) (perSecond, scrubbed, shipped float64, err error) {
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
	err = b.with(ctx, 3, args, func(ctx context.Context, c *localcluster.Cluster) error {
		cfg := b.batched(c)
		cfg.Producers, cfg.Slots = keepingUp, fewerSlots
		cfg.Backlog, cfg.Fill = b.queued+cfg.Producers*cfg.Batch+cfg.Slots, true
		cfg.Filled = func(ctx context.Context) error { return untilSnapshotsEnd(ctx, c) }
		cfg.During = func(ctx context.Context, _ *loadgen.Gaps) error {
			before, err := summedCounters(ctx, c)
			began := time.Now()
			if err == nil {
				_, err = snapshotsIn(ctx, c, cfg.Duration)
			}
			if err != nil {
				return err
			}
			after, err := summedCounters(ctx, c)
			rate := func(name string) float64 { return mib(after[name]-before[name]) / time.Since(began).Seconds() }
			scrubbed, shipped = rate("scrubbed_bytes")/float64(len(c.Masters())), rate("backup_bytes")
			return err
		}
		o, err := b.putAll(ctx, c, cfg)
		perSecond = o.perSecond
		return err
	})
	return perSecond, scrubbed, shipped, err
}

// summedCounters sums the masters' counters. A busy master may need to be asked more than once.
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
