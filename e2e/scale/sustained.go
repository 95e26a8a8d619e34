package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
)

// sustainedWarmupFactor is the warm-up of the step sustained, as a multiple of -measure. In that time retention reaches its
// limits, and finished tasks go to disk.
const sustainedWarmupFactor = 3

// measureSustained measures the throughput of a cluster that has run for a while. It then restarts
// all masters twice: after kill -9, and after more load and SIGTERM.
func (b *bench) measureSustained(ctx context.Context) error {
	return b.runTrials(ctx, b.filterShapes(shape.Shape.Runs), b.arrivals, func(t *trial, ctx context.Context) error {
		return t.onCluster(ctx, t.runSustained)
	})
}

func (t *trial) runSustained(ctx context.Context, c *localcluster.Cluster) error {
	cfg := t.loadConfig(c)
	cfg.Warmup = sustainedWarmupFactor * t.measure
	o, err := t.runStrictLoad(ctx, c, cfg)
	if err != nil {
		return err
	}
	t.record(metric{name: "sustained lifecycles/s", unit: "/s"}, o.perSecond)
	t.record(metric{name: "masters' CPU per sustained lifecycle", unit: "µs"}, float64(o.cost)/1e3)
	t.record(metric{name: "anonymous RSS under sustained load", unit: "MiB"}, mib(clusterUsage(c).AnonRSS))
	if err := t.restartAll(ctx, c, "kill -9", (*localcluster.Master).Kill); err != nil {
		return err
	}
	cfg.Warmup, cfg.Duration = 0, t.measure/3
	if _, err := t.runStrictLoad(ctx, c, cfg); err != nil {
		return err
	}
	return t.restartAll(ctx, c, "SIGTERM", (*localcluster.Master).Stop)
}

// restartAll stops all masters concurrently and starts them again. It records the time to stop, and
// the time until all have caught up.
func (t *trial) restartAll(ctx context.Context, c *localcluster.Cluster, how string, stop func(*localcluster.Master) error) error {
	startTime := time.Now()
	errs := make([]error, len(c.Masters()))
	var stopping sync.WaitGroup
	for i, m := range c.Masters() {
		stopping.Go(func() { errs[i] = stop(m) })
	}
	stopping.Wait()
	stopped := time.Now()
	if err := errors.Join(append(errs, c.Start())...); err != nil {
		return err
	}
	for _, m := range c.Masters() {
		if err := c.AwaitCatchUp(ctx, m); err != nil {
			return err
		}
	}
	t.record(metric{name: "stop of all masters by " + how, unit: "s"}, stopped.Sub(startTime).Seconds())
	t.record(metric{name: "restart of all masters after " + how, unit: "s"}, time.Since(stopped).Seconds())
	return nil
}
