package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
)

const (
	valueRate       = 20 << 20 // bytes per second
	valueTotalBytes = 1 << 30
	valueCallers    = 4
)

// measureLargeValues measures the effect of large payloads on the masters' memory, and on
// concurrent small tasks.
func (b *bench) measureLargeValues(ctx context.Context) error {
	return b.runTrials(ctx, []shape.Shape{shape.Ordinary}, []arrival{singleArrival}, func(t *trial, ctx context.Context) error {
		return errors.Join(t.onCluster(ctx, t.measureValueInterference), t.onCluster(ctx, t.measureValueMemory))
	})
}

// measureValueInterference measures small tasks first on their own, and then during a steady flow
// of large payloads.
func (t *trial) measureValueInterference(ctx context.Context, c *localcluster.Cluster) error {
	baselineP99, err := t.measureSmallTasks(ctx, c, "alone")
	if err != nil {
		return err
	}
	valuesCtx, stop := context.WithCancel(ctx)
	defer stop()
	var sent int
	startTime, done := time.Now(), make(chan error, 1)
	go func() {
		var err error
		sent, err = t.submitValues(valuesCtx, c, math.MaxInt, valueRate)
		done <- err
	}()
	loadedP99, err := t.measureSmallTasks(ctx, c, "beside large values")
	stop()
	if err = errors.Join(err, <-done); err != nil {
		return err
	}
	t.record(metric{name: "large values", unit: "MiB/s"}, mib(int64(sent))/time.Since(startTime).Seconds())
	t.record(metric{name: "p99 beside large values against alone", unit: "%", want: atMost(200)}, 100*loadedP99/baselineP99)
	return nil
}

// measureSmallTasks records the latency and the failover gap of small tasks, and returns the p99
// from submit to start in milliseconds.
func (t *trial) measureSmallTasks(ctx context.Context, c *localcluster.Cluster, how string) (float64, error) {
	o, err := t.runStrictLoad(ctx, c, t.fixedRateLoad(c))
	if err != nil {
		return 0, err
	}
	p99 := millis(o.Starts.Quantile(0.99))
	t.record(metric{name: "submit to start p50, " + how, unit: "ms"}, millis(o.Starts.Quantile(0.5)))
	t.record(metric{name: "submit to start p99, " + how, unit: "ms"}, p99)
	if t.kills == 0 {
		return p99, nil
	}
	gaps, err := t.measureFailovers(ctx, c, t.lightLoad(c), t.kills)
	if err == nil {
		slices.Sort(gaps)
		t.record(metric{name: "median gap after kill -9 of the leader, " + how, unit: "ms"}, millis(gaps[len(gaps)/2]))
	}
	return p99, err
}

// measureValueMemory measures how much large payloads add to the memory of the largest master.
func (t *trial) measureValueMemory(ctx context.Context, c *localcluster.Cluster) error {
	total := valueTotalBytes
	before := clusterUsage(c)
	startTime := time.Now()
	if t.short {
		total /= 16
	}
	if _, err := t.submitValues(ctx, c, total, math.MaxInt); err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	t.record(metric{name: "large values at full speed", unit: "MiB/s"}, mib(int64(total))/time.Since(startTime).Seconds())
	if err := errors.Join(waitForSnapshots(ctx, c), sleep.For(ctx, t.measure)); err != nil {
		return err
	}
	what := fmt.Sprintf("%d MiB of values add to ", total>>20)
	after := clusterUsage(c)
	t.record(metric{name: what + "the anonymous RSS", unit: "MiB", want: atMost(100)}, mib(after.AnonRSS-before.AnonRSS))
	t.record(metric{name: what + "the peak RSS", unit: "MiB"}, mib(after.PeakRSS-before.PeakRSS))
	return nil
}

// submitValues submits distinct payloads of -value bytes to a queue without workers, at perSecond
// bytes per second. It stops after total bytes or when ctx is done, and returns the accepted bytes.
func (t *trial) submitValues(ctx context.Context, c *localcluster.Cluster, total, perSecond int) (sent int, err error) {
	producer, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	var started, accepted atomic.Int64
	var callers errgroup.Group
	startTime, size := time.Now(), int64(t.valueBytes)
	for range valueCallers {
		callers.Go(func() error {
			value := make([]byte, size)
			rand.Read(value)
			for at := started.Add(size); at <= int64(total); at = started.Add(size) {
				binary.BigEndian.PutUint64(value, uint64(at))
				_ = sleep.For(ctx, time.Duration(float64(at-size)/float64(perSecond)*float64(time.Second))-time.Since(startTime))
				if _, err := producer.Submit(ctx, client.Task{Queue: "values", Payload: value}); ctx.Err() != nil {
					break
				} else if err != nil {
					return err
				}
				accepted.Add(size)
			}
			return nil
		})
	}
	err = callers.Wait()
	return int(accepted.Load()), err
}
