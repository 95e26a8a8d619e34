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

// The network between a cloud's availability zones, and its network disks.
const (
	cloudRoundTrip = time.Millisecond
	cloudFsync     = 2 * time.Millisecond
)

// steady is a load of single submits at the fixed rate of -rate.
func (t *trial) steady(c *localcluster.Cluster) loadgen.Config {
	cfg := t.load(c, singleArrival.load)
	cfg.Shape, cfg.Rate, cfg.Warmup = t.shape, t.rate, max(cfg.Warmup, time.Second)
	return cfg
}

// latency measures the time from submit to start at a fixed rate.
func (b *bench) latency(ctx context.Context) error {
	return b.compare(ctx, b.shapesThat(shape.Shape.Runs), []arrival{singleArrival}, func(t *trial, ctx context.Context) error {
		return t.onCluster(ctx, t.latency)
	})
}

// cloud is latency with a slower network between the masters, and slower disks.
func (b *bench) cloud(ctx context.Context) error {
	if b.noNamespaces != nil {
		b.say("skipped: its disks need a mount namespace: %v", b.noNamespaces)
		return nil
	}
	return b.compare(ctx, b.shapesThat(shape.Shape.Runs), []arrival{singleArrival}, func(t *trial, ctx context.Context) error {
		return b.prepared(t.program, 3, "", nil, func(c *localcluster.Cluster) (err error) {
			for _, m := range c.Masters() {
				proxy, failed := slowNetwork(m)
				if failed != nil {
					return failed
				}
				defer proxy.Close()
				disk, failed := slowDisk(filepath.Join(c.Dir(), m.Name))
				if failed != nil {
					return failed
				}
				defer func() {
					if m.Running() { // a disk that is in use cannot be unmounted
						err = errors.Join(err, m.Kill())
					}
					err = errors.Join(err, disk.Close())
				}()
			}
			return started(ctx, c, t.latency)
		})
	})
}

// slowNetwork puts a proxy at the address that the other masters dial.
func slowNetwork(m *localcluster.Master) (proxy *faultproxy.Proxy, err error) {
	if m.Bind, err = localcluster.FreeAddress(); err != nil {
		return nil, err
	}
	return faultproxy.Listen(m.Raft, faultproxy.Config{To: m.Bind, Delay: cloudRoundTrip / 2})
}

// slowDisk mounts a disk with a slow fsync at dir.
func slowDisk(dir string) (*faultdisk.Disk, error) {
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

func (t *trial) latency(ctx context.Context, c *localcluster.Cluster) error {
	o, err := t.putAll(ctx, c, t.steady(c))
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
	t.record(metric{what: "tasks/s", unit: "/s", want: atLeast(0.98 * float64(t.rate))}, o.perSecond)
	t.record(metric{what: "submit to start p50", unit: "ms"}, millis(o.Starts.Quantile(0.5)))
	t.record(metric{what: "submit to start p99", unit: "ms"}, millis(o.Starts.Quantile(0.99)))
	t.record(metric{what: "submit p50", unit: "ms"}, millis(o.Submits.Quantile(0.5)))
	t.record(metric{what: "submit p99", unit: "ms"}, millis(o.Submits.Quantile(0.99)))
	t.record(metric{what: "leader's fsync p50", unit: "ms"}, millis(status.GetFsyncP50().AsDuration()))
	return nil
}
