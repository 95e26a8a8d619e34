package main

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	// attachSettleTime is how long the masters have for what the attaches have left to do.
	attachSettleTime = 5 * time.Second
	// sessionExpiryWait is when a worker without a stream has lost its session: the default TTL,
	// from the next leader's first moment, and a little more.
	sessionExpiryWait = 12 * time.Second
)

// measureThunderingHerd kills the leader and measures how long its workers take to be attached to the next one, all
// at once and each over a new connection, and what that costs the masters. None may lose its session.
func (b *bench) measureThunderingHerd(ctx context.Context, c *localcluster.Cluster, pool *idleWorkerPool) error {
	if _, err := pool.grow(ctx, b.workers); err != nil {
		return err
	}
	if err := sleep.For(ctx, attachSettleTime); err != nil {
		return err
	}
	leader, changes := pool.leader(), pool.leaderChanges()
	startTime, before := time.Now(), clusterUsage(c).CPU-leader.Process().Usage().CPU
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
	elapsed, cost := time.Since(startTime), clusterUsage(c).CPU-before // an ended process uses nothing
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
