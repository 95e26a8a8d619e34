package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

const (
	taskKind = "nothing"
	// thinkTime is a caller's pause between two submits, and therefore the resolution of the
	// measured gaps.
	thinkTime = 5 * time.Millisecond
	// minStall is the shortest gap that counts as a stall.
	minStall = 250 * time.Millisecond
)

// gapSummary describes the gaps between a caller's acknowledged submits in one round.
type gapSummary struct {
	longestGap time.Duration
	stalls     int
}

func (s gapSummary) String() string {
	return fmt.Sprintf("%v (%d)", s.longestGap.Round(time.Millisecond), s.stalls)
}

// route lists the masters to which callers submit.
type route struct {
	sdks   []*localcluster.Master // the SDKs' address list, in order
	single *localcluster.Master   // for callers that know one address
}

// submitter submits tasks by one protocol. Its methods are called from one goroutine.
type submitter interface {
	// submit returns when one task is acknowledged. It reconnects if r differs from the route of
	// the previous call.
	submit(ctx context.Context, r *route) error
	close() error
}

// caller submits one task at a time, and records the longest gap between two acknowledgements.
type caller struct {
	name string
	submitter

	mu          sync.Mutex
	lastAck     time.Time // when the last submit was acknowledged
	lastRoute   *route    // the route of that submit
	gaps        gapSummary
	failedCalls int
}

func (c *caller) run(ctx context.Context, current *atomic.Pointer[route]) {
	for sleep.For(ctx, thinkTime) == nil {
		r := current.Load()
		if r == nil {
			continue
		}
		err := c.submit(ctx, r)
		if ctx.Err() != nil {
			return
		}
		c.mu.Lock()
		if now := time.Now(); err == nil {
			gap := now.Sub(c.lastAck)
			c.gaps.longestGap = max(c.gaps.longestGap, gap)
			if gap > minStall {
				c.gaps.stalls++
			}
			c.lastAck = now
			c.lastRoute = r
		} else {
			c.failedCalls++
			if c.failedCalls <= 5 {
				fmt.Fprintf(os.Stderr, "failover: a call failed: %s: %v\n", c.name, err)
			}
		}
		c.mu.Unlock()
	}
}

// callerGroup runs all callers, and a worker that keeps the queue short.
type callerGroup struct {
	callers []*caller
	current atomic.Pointer[route]
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func startCallers(ctx context.Context, s *testbed, sdkDir string) (*callerGroup, error) {
	ctx, cancel := context.WithCancel(ctx)
	g := &callerGroup{cancel: cancel}
	for _, c := range []struct {
		name  string
		start func() (submitter, error)
	}{
		{"Go", func() (submitter, error) { return &goSubmitter{bed: s}, nil }},
		{"HTTP", func() (submitter, error) { return newHTTPSubmitter(s), nil }},
		{"Python", func() (submitter, error) { return newPythonSDK(s, sdkDir) }},
		{"TypeScript", func() (submitter, error) { return newTypeScriptSDK(s, sdkDir) }},
		{"Faktory", func() (submitter, error) { return &faktorySubmitter{bed: s}, nil }},
	} {
		started, err := c.start()
		if err != nil {
			return nil, errors.Join(fmt.Errorf("start the %s caller: %w", c.name, err), g.stop())
		}
		one := &caller{name: c.name, submitter: started}
		g.callers = append(g.callers, one)
		g.running.Go(func() { one.run(ctx, &g.current) })
	}
	g.running.Go(func() {
		nothing := func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil }
		err := worker.Run(ctx, worker.Config{Masters: s.Addrs(), ClusterKeyFile: s.keyFile, Slots: 64, Logger: slog.New(slog.DiscardHandler), Handlers: map[string]worker.Handler{taskKind: nothing}})
		if ctx.Err() == nil {
			fmt.Fprintln(os.Stderr, "failover: the worker has ended:", err)
		}
	})
	return g, nil
}

// stop stops the callers, and returns an error if any of their calls failed.
func (g *callerGroup) stop() (err error) {
	g.cancel()
	g.running.Wait()
	for _, c := range g.callers {
		if err = errors.Join(err, c.close()); c.failedCalls > 0 {
			err = errors.Join(err, fmt.Errorf("%s: %d calls failed", c.name, c.failedCalls))
		}
	}
	return err
}

// setRoute switches the callers to r, and waits until each has had a task acknowledged on that
// route.
func (g *callerGroup) setRoute(ctx context.Context, r route) error {
	g.current.Store(&r)
	return g.waitForAll(ctx, func(c *caller) bool { return c.lastRoute == &r })
}

// waitForAcks waits until each caller has had another task acknowledged.
func (g *callerGroup) waitForAcks(ctx context.Context) error {
	now := time.Now()
	return g.waitForAll(ctx, func(c *caller) bool { return c.lastAck.After(now) })
}

func (g *callerGroup) waitForAll(ctx context.Context, condition func(*caller) bool) error {
	for _, c := range g.callers {
		err := localcluster.Poll(ctx, thinkTime, "a task of the "+c.name+" caller is acknowledged", func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return condition(c)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (g *callerGroup) resetGaps() {
	for _, c := range g.callers {
		c.mu.Lock()
		c.gaps = gapSummary{}
		c.mu.Unlock()
	}
}

// gaps returns each caller's gaps since resetGaps.
func (g *callerGroup) gaps() (gaps []gapSummary) {
	for _, c := range g.callers {
		c.mu.Lock()
		gaps = append(gaps, c.gaps)
		c.mu.Unlock()
	}
	return gaps
}
