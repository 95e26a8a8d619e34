package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// queues spreads the batched load over a hundred queues, and over ten thousand concurrency keys,
// instead of one queue, with TLS. Each is compared with the one queue of the same turn.
func (b *bench) queues(ctx context.Context) error {
	spreads := []struct {
		name         string
		queues, keys int
		rates, costs []float64
	}{{name: "100 queues", queues: 100}, {name: "1 queue", queues: 1}, {name: "10000 keys", queues: 1, keys: 10_000}}
	one := &spreads[1] // between the others, so that it is near to both in time
	for i := range turns * len(spreads) {
		if b.short && i == len(spreads) {
			break
		}
		s := &spreads[i%len(spreads)]
		err := b.withKey(ctx, 3, b.key, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			cfg := b.batched(c)
			cfg.Queues, cfg.Keys, cfg.Caller.ClusterKeyFile = s.queues, s.keys, b.key
			o, err := b.put(ctx, c, cfg)
			s.rates, s.costs = append(s.rates, o.perSecond), append(s.costs, float64(o.cost)/1e3)
			b.say("%s: %.0f lifecycles/s", s.name, o.perSecond)
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, s := range spreads {
		b.note("lifecycles/s in "+s.name, middle(s.rates), "/s")
		b.note("masters' CPU per lifecycle in "+s.name, middle(s.costs), "µs")
		if s.name == one.name {
			continue
		}
		shares := make([]float64, len(s.rates))
		for i := range shares {
			shares[i] = 100 * s.rates[i] / one.rates[i]
		}
		b.judge("lifecycles/s in "+s.name+" against 1 queue", middle(shares), "%", atLeast(75))
	}
	return nil
}

// middle returns the median.
func middle(all []float64) float64 {
	sorted := slices.Sorted(slices.Values(all))
	return (sorted[(len(all)-1)/2] + sorted[len(all)/2]) / 2
}

// payloads gives the tasks other sizes; a call carries at most 256 KiB or one task.
func (b *bench) payloads(ctx context.Context) error {
	sizes := []struct {
		name  string
		bytes int
	}{{"64 B", 64}, {"256 B", 256}, {"4 KiB", 4 << 10}, {"64 KiB", 64 << 10}, {"1 MiB", 1 << 20}}
	if b.short {
		sizes = sizes[2:3]
	}
	for _, size := range sizes {
		err := b.with(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			cfg := b.batched(c)
			cfg.Payload = size.bytes
			cfg.Batch = max(1, min(cfg.Batch, 256<<10/size.bytes))
			cfg.Slots = max(32, min(cfg.Slots, 8*cfg.Batch))
			o, err := b.put(ctx, c, cfg)
			if err == nil {
				b.note("lifecycles/s of "+size.name, o.perSecond, "/s")
				b.note("payload of "+size.name, o.perSecond*float64(size.bytes)/(1<<20), "MiB/s")
				b.note("submit p99 of "+size.name, millis(o.Submits.Quantile(0.99)), "ms")
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// masters compares clusters of different sizes.
func (b *bench) masters(ctx context.Context) error {
	sizes := []int{1, 3, 5}
	if b.short {
		sizes = sizes[:1]
	}
	for _, n := range sizes {
		err := b.with(ctx, n, nil, func(ctx context.Context, c *localcluster.Cluster) error {
			o, err := b.put(ctx, c, b.batched(c))
			if err != nil {
				return err
			}
			b.note(fmt.Sprintf("batched lifecycles/s, masters: %d", n), o.perSecond, "/s")
			if o, err = b.put(ctx, c, b.single(c)); err != nil {
				return err
			}
			b.note(fmt.Sprintf("one per call, lifecycles/s, masters: %d", n), o.perSecond, "/s")
			b.note(fmt.Sprintf("one per call, submit p50, masters: %d", n), millis(o.Submits.Quantile(0.5)), "ms")
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
