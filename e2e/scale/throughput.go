package main

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
)

// measureThroughput measures the lifecycles per second of each shape. Delayed tasks never complete,
// so their throughput is the submit rate that the step "memory" reports.
func (b *bench) measureThroughput(ctx context.Context) error {
	return b.runTrials(ctx, b.filterShapes(shape.Shape.Runs), b.arrivals, func(t *trial, ctx context.Context) error {
		return t.onCluster(ctx, func(ctx context.Context, c *localcluster.Cluster) error {
			cfg := t.loadConfig(c)
			cfg.Warmup = b.measure / 2 // heaps grow, and retention begins to remove records
			o, err := t.runStrictLoad(ctx, c, cfg)
			if err != nil {
				return err
			}
			t.record(metric{name: "lifecycles/s", unit: "/s", targetVsBare: atLeast(75), targetVsEarlier: atLeast(100)}, o.perSecond)
			t.record(metric{name: "masters' CPU per lifecycle", unit: "µs"}, float64(o.cost)/1e3)
			return nil
		})
	})
}

// runStrictLoad is runLoad for a load in which every submit must succeed, because fast rejections
// would distort the measurement.
func (b *bench) runStrictLoad(ctx context.Context, c *localcluster.Cluster, cfg loadgen.Config) (loadResult, error) {
	o, err := b.runLoad(ctx, c, cfg)
	if err == nil && o.Errors > 0 {
		err = fmt.Errorf("%d submits failed: %w", o.Errors, o.LastError)
	}
	return o, err
}
