package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
)

const (
	warmupTasks  = 110_000 // a queue retains 100,000 finished tasks
	countedTasks = 50_000
	trialTimeout = 5 * time.Minute
	// countedRest lets the archive compress every block, for which it has a twentieth of the elapsed time.
	countedRest = 3
)

// trial returns the counts per task of three new masters.
func trial(ctx context.Context, binary string, s shape.Shape) (_ counts, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	dir, _, err := localcluster.Scratch(".data/cost")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// Heartbeats and scrubbing cost by the second, not by the task.
	c, err := localcluster.NewCluster(binary, dir, 3, "--raft-timing", "wan", "--scrub-rate", "0B")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	// A collection empties pools, and idle threads spin, both at times that do not repeat.
	c.Env = []string{"GOGC=off", "GOMEMLIMIT=off", "GOMAXPROCS=1"}
	if err := c.Start(); err != nil {
		return nil, err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, c.Logs())
	}
	load := &lockstep{shape: s}
	if load.client, err = client.New(client.Config{Masters: []string{leader.GRPC}}); err != nil {
		return nil, err
	}
	defer load.client.Close()
	conn, err := grpc.NewClient(leader.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := load.attach(ctx, conn); err != nil {
		return nil, err
	}
	if err := load.run(ctx, warmupTasks, 0); err != nil {
		return nil, err
	}
	return countPerTask(ctx, c, load)
}

func countPerTask(ctx context.Context, c *localcluster.Cluster, load *lockstep) (counts, error) {
	before, err := readCounts(ctx, c)
	if err != nil {
		return nil, err
	}
	if before[archived] == 0 {
		return nil, errors.New("the warm-up has archived no task, so the cost of retention would be missed")
	}
	var pids []int
	for _, m := range c.Masters() {
		pids = append(pids, m.Process().PID())
	}
	stop := countInstructions(pids)
	err = load.run(ctx, countedTasks, countedRest)
	executed, uncounted := stop()
	if err != nil {
		return nil, err
	}
	after, err := readCounts(ctx, c)
	if err != nil {
		return nil, err
	}
	if uncounted == nil {
		after[instructions] = float64(executed)
	} else {
		fmt.Fprintln(os.Stderr, "cost: instructions are not counted:", uncounted)
	}
	for name := range after {
		after[name] = (after[name] - before[name]) / countedTasks
	}
	return after, nil
}
