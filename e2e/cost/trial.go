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
)

const trialTimeout = 10 * time.Minute

// runTrial runs a scenario on three new masters, and returns the counts per task.
func runTrial(ctx context.Context, binary string, s scenario) (_ counts, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	dir, _, err := localcluster.MakeRunDir(".data/cost")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// Minimize heartbeats and scrubbing, whose cost depends on elapsed time and not on the number
	// of tasks.
	flags := append([]string{"--raft-timing", "wan", "--scrub-rate", "0B"}, s.flags...)
	c, err := localcluster.NewCluster(binary, dir, 3, flags...)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	c.Env = s.env
	if err := c.Start(); err != nil {
		return nil, err
	}
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, c.Logs())
	}
	load := &lockstepLoad{shape: s.shape, queues: s.queues}
	if load.client, err = client.New(client.Config{Masters: []string{leader.GRPC}}); err != nil {
		return nil, err
	}
	defer load.client.Close()
	if _, err := load.client.SetRetention(ctx, s.retain); err != nil {
		return nil, err
	}
	conn, err := grpc.NewClient(leader.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := load.attach(ctx, conn); err != nil {
		return nil, err
	}
	if err := load.run(ctx, s.warmupTasks, 0); err != nil {
		return nil, err
	}
	return countPerTask(ctx, c, load, s)
}

func countPerTask(ctx context.Context, c *localcluster.Cluster, load *lockstepLoad, s scenario) (counts, error) {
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
	err = load.run(ctx, s.countedTasks, s.pauseFactor)
	executed, countErr := stop()
	if err != nil {
		return nil, err
	}
	after, err := readCounts(ctx, c)
	if err != nil {
		return nil, err
	}
	if countErr == nil {
		after[instructions] = float64(executed)
	} else {
		fmt.Fprintln(os.Stderr, "cost: instructions are not counted:", countErr)
	}
	for name := range after {
		after[name] = (after[name] - before[name]) / float64(s.countedTasks)
	}
	for _, name := range s.mustGrow {
		if after[name] <= 0 {
			return nil, fmt.Errorf("the run has no %s, so their cost would be missed", name)
		}
	}
	return after, nil
}
