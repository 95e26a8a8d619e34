package main

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	// attachSettleTime lets the masters finish the work that the attaches have caused.
	attachSettleTime = 5 * time.Second
	// sessionExpiryWait is the time after which a worker without a stream has lost its session. It
	// is a little more than the default TTL, which restarts when a new leader takes over.
	sessionExpiryWait = 12 * time.Second
)

// measureThunderingHerd kills the leader, so that all its workers attach to the next leader at the
// same time, each over a new connection. It measures how long that takes and what it costs the
// masters. No worker may lose its session.
func (b *bench) measureThunderingHerd(ctx context.Context, c *localcluster.Cluster, pool *idleWorkerPool) error {
	if _, err := pool.grow(ctx, b.workers); err != nil {
		return err
	}
	if err := sleep.For(ctx, attachSettleTime); err != nil {
		return err
	}
	leader, changes := pool.leader(), pool.leaderChanges()
	startTime := time.Now()
	before := clusterUsage(c).CPU - leader.Process().Usage().CPU
	if err := leader.Kill(); err != nil {
		return err
	}
	if _, err := c.NextLeader(ctx, leader); err != nil {
		return err
	}
	b.reportFigure("kill -9 of the leader until another serves", millis(time.Since(startTime)), "ms")
	next, err := pool.waitUntilAttached(ctx, leader)
	if err != nil {
		return err
	}
	elapsed, cost := time.Since(startTime), clusterUsage(c).CPU-before // the killed process reports no usage
	b.reportWithTarget(fmt.Sprintf("kill -9 until %s workers are attached again", formatCount(pool.size)), elapsed.Seconds(), "s", atMost(10))
	b.reportWithTarget("CPU of the masters meanwhile", cost.Seconds(), "s", atMost(3))
	if err := sleep.For(ctx, sessionExpiryWait); err != nil {
		return err
	}
	s, err := next.AwaitStatus(ctx)
	if err != nil {
		return err
	}
	b.reportFigure("changes of leader after that of the kill", float64(pool.leaderChanges()-changes-1), "")
	b.reportWithTarget("sessions that expired", float64(s.GetCounters()["sessions_expired"]), "", atMost(0))
	b.reportFigure("sessions", float64(s.GetSessions()), "")
	b.reportFigure("next leader's RSS", mib(next.Process().Usage().RSS), "MiB")
	return nil
}
