package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// frequentSnapshotBytes makes masters take a snapshot every few seconds under load, so that its
	// cost can be measured.
	frequentSnapshotBytes = "8MiB"
	// maxListPages bounds the walk to the end of the list.
	maxListPages = 1000
)

// measureLargeBacklog fills a queue that no worker serves, and measures lists and snapshots with
// that backlog.
func (b *bench) measureLargeBacklog(ctx context.Context) error {
	return b.withCluster(ctx, 3, []string{"--snapshot-bytes", frequentSnapshotBytes}, func(ctx context.Context, c *localcluster.Cluster) error {
		cfg := b.batchedLoad(c)
		cfg.Backlog = b.queued
		cfg.Fill = true
		cfg.Duration = time.Millisecond
		cfg.Warmup = time.Millisecond
		cfg.Filled = func(ctx context.Context) error { return b.measureListsAndSnapshots(ctx, c) }
		r, err := loadgen.Run(ctx, cfg)
		if err == nil && r.Lost > 0 {
			err = fmt.Errorf("%d of %d queued tasks are lost", r.Lost, r.Acknowledged)
		}
		return err
	})
}

func (b *bench) measureListsAndSnapshots(ctx context.Context, c *localcluster.Cluster) error {
	if err := sleep.For(ctx, time.Second); err != nil {
		return err
	}
	if err := b.measureLists(ctx, c); err != nil {
		return err
	}
	return b.measureSnapshotImpact(ctx, c)
}

// targetAtMillion returns t if -queued is a million, and otherwise no target. It is for targets
// that were set for a run of that size, whose standard backlog is a million tasks of 256 bytes.
func (b *bench) targetAtMillion(t target) target {
	if b.queued != 1_000_000 {
		return target{}
	}
	return t
}

// measureLists measures the latency of listing tasks, for the first page and for a page near the
// end.
func (b *bench) measureLists(ctx context.Context, c *localcluster.Cluster) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	tasks, err := leader.Tasks()
	if err != nil {
		return err
	}
	deepToken, walked := "", 0
	startTime := time.Now()
	for walked < maxListPages {
		page, err := tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: 1000, PageToken: deepToken})
		if err != nil {
			return fmt.Errorf("list tasks: %w", err)
		}
		walked++
		if page.GetNextPageToken() == "" {
			break
		}
		deepToken = page.GetNextPageToken()
	}
	b.reportFigure("page of 1,000 tasks, mean of "+formatCount(walked), millis(time.Since(startTime))/float64(walked), "ms")
	for _, level := range []taskraftv1.Consistency{taskraftv1.Consistency_STALE, taskraftv1.Consistency_LINEARIZABLE} {
		for _, at := range []struct{ name, token string }{{"first", ""}, {"deep", deepToken}} {
			var elapsed []time.Duration
			for range 50 {
				start := time.Now()
				_, err := tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: 100, PageToken: at.token, Consistency: level})
				if err != nil {
					return fmt.Errorf("list tasks: %w", err)
				}
				elapsed = append(elapsed, time.Since(start))
			}
			slices.Sort(elapsed)
			name := "stale"
			if level == taskraftv1.Consistency_LINEARIZABLE {
				name = "linearizable"
			}
			b.reportFigure(fmt.Sprintf("%s page of 100, %s, p50", at.name, name), millis(elapsed[len(elapsed)/2]), "ms")
		}
	}
	return b.measureHTTPLists(ctx, leader.HTTP)
}

// measureHTTPLists measures the latency of listing tasks as JSON, and of dashboard pages.
func (b *bench) measureHTTPLists(ctx context.Context, addr string) error {
	for _, path := range []string{"/v1/tasks?page_size=100", "/v1/tasks?page_size=100&filter=state%3DREADY", "/ui/tasks", "/ui/"} {
		var elapsed []time.Duration
		for range 100 {
			start := time.Now()
			body, err := httpGet(ctx, "http://"+addr+path)
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, body)
			body.Close()
			if err != nil {
				return fmt.Errorf("GET %s: %w", path, err)
			}
			elapsed = append(elapsed, time.Since(start))
		}
		slices.Sort(elapsed)
		b.reportFigure("GET "+path+", p50", millis(elapsed[len(elapsed)/2]), "ms")
		b.reportWithTarget("GET "+path+", p99", millis(elapsed[len(elapsed)*99/100]), "ms", b.targetAtMillion(atMost(20)))
	}
	return nil
}

// measureSnapshotImpact compares the latency of submits while a master is writing a snapshot with
// that of other submits.
func (b *bench) measureSnapshotImpact(ctx context.Context, c *localcluster.Cluster) error {
	w := watchSnapshots(c)
	defer w.stop()
	cfg := b.lightLoad(c)
	cfg.Duration = 3 * b.measure
	cfg.Submitted = w.recordSubmit
	if _, err := b.runLoad(ctx, c, cfg); err != nil {
		return err
	}
	w.stop()
	idleP99 := w.outsideSnapshot.Quantile(0.99)
	snapshotP99 := w.duringSnapshot.Quantile(0.99)
	b.reportFigure("submit p99 without snapshots", millis(idleP99), "ms")
	if w.duringSnapshot.Count() == 0 {
		b.logf("no snapshot was taken in that time")
		return nil
	}
	b.reportWithTarget("added to submit p99 by snapshots", millis(snapshotP99-idleP99), "ms", b.targetAtMillion(atMost(20)))
	b.reportFigure("longest snapshot", w.longest.Seconds(), "s")
	b.reportFigure("share of the time with a snapshot under way", 100*w.busyFraction(), "%")
	return nil
}
