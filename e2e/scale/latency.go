package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/taskraft/taskraft/lab/faultproxy"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
	"github.com/taskraft/taskraft/verify/faultdisk"
)

// Typical latencies between a cloud's availability zones, and of its network disks.
const (
	cloudRoundTrip = time.Millisecond
	cloudFsync     = 2 * time.Millisecond
)

// fixedRateLoad returns a load of single submits at the rate of -rate.
func (t *trial) fixedRateLoad(c *localcluster.Cluster) loadgen.Config {
	cfg := t.completeLoadConfig(c, singleArrival.load)
	cfg.Shape = t.shape
	cfg.Rate = t.rate
	cfg.Warmup = max(cfg.Warmup, time.Second)
	return cfg
}

// measureLatency measures the time from submit to start at a fixed rate.
func (b *bench) measureLatency(ctx context.Context) error {
	return b.runTrials(ctx, b.filterShapes(shape.Shape.Runs), []arrival{singleArrival}, func(t *trial, ctx context.Context) error {
		return t.onCluster(ctx, t.recordLatency)
	})
}

// measureCloudLatency is measureLatency with a slower network between the masters, and slower
// disks.
func (b *bench) measureCloudLatency(ctx context.Context) error {
	if b.namespaceErr != nil {
		b.logf("skipped: its disks need a mount namespace: %v", b.namespaceErr)
		return nil
	}
	return b.runTrials(ctx, b.filterShapes(shape.Shape.Runs), []arrival{singleArrival}, func(t *trial, ctx context.Context) error {
		return b.withUnstartedCluster(t.masterBinary, 3, "", nil, func(c *localcluster.Cluster) (err error) {
			for _, m := range c.Masters() {
				proxy, setupErr := startDelayProxy(m)
				if setupErr != nil {
					return setupErr
				}
				defer proxy.Close()
				disk, setupErr := mountSlowDisk(filepath.Join(c.Dir(), m.Name))
				if setupErr != nil {
					return setupErr
				}
				defer func() {
					if m.Running() { // a disk that is in use cannot be unmounted
						err = errors.Join(err, m.Kill())
					}
					err = errors.Join(err, disk.Close())
				}()
			}
			return startAndUse(ctx, c, t.recordLatency)
		})
	})
}

// startDelayProxy puts a proxy that delays traffic at the address that the other masters dial.
func startDelayProxy(m *localcluster.Master) (proxy *faultproxy.Proxy, err error) {
	if m.Bind, err = localcluster.FreeAddress(); err != nil {
		return nil, err
	}
	return faultproxy.Listen(m.Raft, faultproxy.Config{To: m.Bind, Delay: cloudRoundTrip / 2})
}

// mountSlowDisk mounts a disk with a slow fsync at dir.
func mountSlowDisk(dir string) (*faultdisk.Disk, error) {
	backing := dir + ".disk"
	if err := os.Mkdir(backing, 0o700); err != nil {
		return nil, err
	}
	disk, err := faultdisk.Mount(backing, dir)
	if err == nil {
		disk.Set(faultdisk.Faults{SyncDelay: cloudFsync})
	}
	return disk, err
}

func (t *trial) recordLatency(ctx context.Context, c *localcluster.Cluster) error {
	o, err := t.runStrictLoad(ctx, c, t.fixedRateLoad(c))
	if err != nil {
		return err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	status, err := leader.AwaitStatus(ctx)
	if err != nil {
		return err
	}
	t.record(metric{name: "tasks/s", unit: "/s", want: atLeast(0.98 * float64(t.rate))}, o.perSecond)
	t.record(metric{name: "submit to start p50", unit: "ms"}, millis(o.Starts.Quantile(0.5)))
	t.record(metric{name: "submit to start p99", unit: "ms"}, millis(o.Starts.Quantile(0.99)))
	t.record(metric{name: "submit p50", unit: "ms"}, millis(o.Submits.Quantile(0.5)))
	t.record(metric{name: "submit p99", unit: "ms"}, millis(o.Submits.Quantile(0.99)))
	t.record(metric{name: "leader's fsync p50", unit: "ms"}, millis(status.GetFsyncP50().AsDuration()))
	return nil
}
