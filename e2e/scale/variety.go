package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// measureManyQueues spreads the batched load over a hundred queues, and over ten thousand
// concurrency keys, with TLS. It compares each with a single queue in the same round.
func (b *bench) measureManyQueues(ctx context.Context) error {
	spreads := []struct {
		name         string
		queues, keys int
		rates, costs []float64
	}{{name: "100 queues", queues: 100}, {name: "1 queue", queues: 1}, {name: "10000 keys", queues: 1, keys: 10_000}}
	baseline := &spreads[1] // measured between the others, so that it is close to both in time
	for i := range backlogRounds * len(spreads) {
		if b.short && i == len(spreads) {
			break
		}
		s := &spreads[i%len(spreads)]
		err := b.withKeyedCluster(ctx, 3, b.keyFile, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			cfg := b.batchedLoad(c)
			cfg.Queues = s.queues
			cfg.Keys = s.keys
			cfg.Caller.ClusterKeyFile = b.keyFile
			o, err := b.runLoad(ctx, c, cfg)
			s.rates = append(s.rates, o.perSecond)
			s.costs = append(s.costs, float64(o.cost)/1e3)
			b.logf("%s: %.0f lifecycles/s", s.name, o.perSecond)
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, s := range spreads {
		b.reportFigure("lifecycles/s in "+s.name, median(s.rates), "/s")
		b.reportFigure("masters' CPU per lifecycle in "+s.name, median(s.costs), "µs")
		if s.name == baseline.name {
			continue
		}
		percents := make([]float64, len(s.rates))
		for i := range percents {
			percents[i] = 100 * s.rates[i] / baseline.rates[i]
		}
		b.reportWithTarget("lifecycles/s in "+s.name+" against 1 queue", median(percents), "%", atLeast(75))
	}
	return nil
}

// median returns the median of all, which must not be empty.
func median(all []float64) float64 {
	sorted := slices.Sorted(slices.Values(all))
	return (sorted[(len(all)-1)/2] + sorted[len(all)/2]) / 2
}

// measurePayloadSizes measures the batched load with several payload sizes. A call carries at most
// 256 KiB, or one task.
func (b *bench) measurePayloadSizes(ctx context.Context) error {
	sizes := []struct {
		name  string
		bytes int
	}{{"64 B", 64}, {"256 B", 256}, {"4 KiB", 4 << 10}, {"64 KiB", 64 << 10}, {"1 MiB", 1 << 20}}
	if b.short {
		sizes = sizes[2:3]
	}
	for _, size := range sizes {
		err := b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			cfg := b.batchedLoad(c)
			cfg.Payload = size.bytes
			cfg.Batch = max(1, min(cfg.Batch, 256<<10/size.bytes))
			cfg.Slots = max(32, min(cfg.Slots, 8*cfg.Batch))
			o, err := b.runLoad(ctx, c, cfg)
			if err == nil {
				b.reportFigure("lifecycles/s of "+size.name, o.perSecond, "/s")
				b.reportFigure("payload of "+size.name, o.perSecond*float64(size.bytes)/(1<<20), "MiB/s")
				b.reportFigure("submit p99 of "+size.name, millis(o.Submits.Quantile(0.99)), "ms")
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measureClusterSizes compares clusters of different sizes.
func (b *bench) measureClusterSizes(ctx context.Context) error {
	sizes := []int{1, 3, 5}
	if b.short {
		sizes = sizes[:1]
	}
	for _, n := range sizes {
		err := b.withCluster(ctx, n, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			o, err := b.runLoad(ctx, c, b.batchedLoad(c))
			if err != nil {
				return err
			}
			b.reportFigure(fmt.Sprintf("batched lifecycles/s, masters: %d", n), o.perSecond, "/s")
			if o, err = b.runLoad(ctx, c, b.unbatchedLoad(c)); err != nil {
				return err
			}
			b.reportFigure(fmt.Sprintf("one per call, lifecycles/s, masters: %d", n), o.perSecond, "/s")
			b.reportFigure(fmt.Sprintf("one per call, submit p50, masters: %d", n), millis(o.Submits.Quantile(0.5)), "ms")
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
