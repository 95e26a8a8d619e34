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
	// oftenSnapshots has masters snapshot every few seconds under a load, to see
	// what that costs.
	oftenSnapshots = "8MiB"
	// pagesAtMost bounds the walk to the end of the list.
	pagesAtMost = 1000
)

// large fills a queue that no worker serves, and measures lists and snapshots beside it.
func (b *bench) large(ctx context.Context) error {
	return b.with(ctx, 3, []string{"--snapshot-bytes", oftenSnapshots}, func(ctx context.Context, c *localcluster.Cluster) error {
		cfg := b.batched(c)
		cfg.Backlog, cfg.Fill, cfg.Duration, cfg.Warmup = b.queued, true, time.Millisecond, time.Millisecond
		cfg.Filled = func(ctx context.Context) error { return b.beside(ctx, c) }
		r, err := loadgen.Run(ctx, cfg)
		if err == nil && r.Lost > 0 {
			err = fmt.Errorf("%d of %d queued tasks are lost", r.Lost, r.Acknowledged)
		}
		return err
	})
}

func (b *bench) beside(ctx context.Context, c *localcluster.Cluster) error {
	if err := sleep.For(ctx, time.Second); err != nil {
		return err
	}
	if err := b.lists(ctx, c); err != nil {
		return err
	}
	return b.snapshots(ctx, c)
}

// million is a target that is set for a million tasks of 256 bytes.
func (b *bench) million(t bound) bound {
	if b.queued != 1_000_000 {
		return bound{}
	}
	return t
}

// lists measures pages of tasks at the front and as deep as the list goes.
func (b *bench) lists(ctx context.Context, c *localcluster.Cluster) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	tasks, err := leader.Tasks()
	if err != nil {
		return err
	}
	deep, walked := "", 0
	began := time.Now()
	for walked < pagesAtMost {
		page, err := tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: 1000, PageToken: deep})
		if err != nil {
			return fmt.Errorf("list tasks: %w", err)
		}
		walked++
		if page.GetNextPageToken() == "" {
			break
		}
		deep = page.GetNextPageToken()
	}
	b.note("page of 1,000 tasks, mean of "+count(walked), millis(time.Since(began))/float64(walked), "ms")
	for _, level := range []taskraftv1.Consistency{taskraftv1.Consistency_STALE, taskraftv1.Consistency_LINEARIZABLE} {
		for _, at := range []struct{ name, token string }{{"first", ""}, {"deep", deep}} {
			var took []time.Duration
			for range 50 {
				start := time.Now()
				_, err := tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: 100, PageToken: at.token, Consistency: level})
				if err != nil {
					return fmt.Errorf("list tasks: %w", err)
				}
				took = append(took, time.Since(start))
			}
			slices.Sort(took)
			name := "stale"
			if level == taskraftv1.Consistency_LINEARIZABLE {
				name = "linearizable"
			}
			b.note(fmt.Sprintf("%s page of 100, %s, p50", at.name, name), millis(took[len(took)/2]), "ms")
		}
	}
	return b.httpLists(ctx, leader.HTTP)
}

// httpLists measures the same as JSON, and as pages of the dashboard.
func (b *bench) httpLists(ctx context.Context, addr string) error {
	for _, path := range []string{"/v1/tasks?page_size=100", "/v1/tasks?page_size=100&filter=state%3DREADY", "/ui/tasks", "/ui/"} {
		var took []time.Duration
		for range 100 {
			start := time.Now()
			body, err := get(ctx, "http://"+addr+path)
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, body)
			body.Close()
			if err != nil {
				return fmt.Errorf("GET %s: %w", path, err)
			}
			took = append(took, time.Since(start))
		}
		slices.Sort(took)
		b.note("GET "+path+", p50", millis(took[len(took)/2]), "ms")
		b.judge("GET "+path+", p99", millis(took[len(took)*99/100]), "ms", b.million(atMost(20)))
	}
	return nil
}

// snapshots compares submits while a master writes a snapshot with the others.
func (b *bench) snapshots(ctx context.Context, c *localcluster.Cluster) error {
	w := watchSnapshots(c)
	defer w.stop()
	cfg := b.beat(c)
	cfg.Duration = 3 * b.measure
	cfg.Submitted = w.submitted
	if _, err := b.put(ctx, c, cfg); err != nil {
		return err
	}
	w.stop()
	calm, busy := w.calm.Quantile(0.99), w.busy.Quantile(0.99)
	b.note("submit p99 without snapshots", millis(calm), "ms")
	if w.busy.Count() == 0 {
		b.say("no snapshot was taken in that time")
		return nil
	}
	b.judge("added to submit p99 by snapshots", millis(busy-calm), "ms", b.million(atMost(20)))
	b.note("longest snapshot", w.longest.Seconds(), "s")
	b.note("share of the time with a snapshot under way", 100*w.share(), "%")
	return nil
}
