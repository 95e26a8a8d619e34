package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

func main() {
	var o options
	flag.StringVar(&o.binary, "taskraft", "bin/taskraft", "the taskraft binary")
	flag.StringVar(&o.released, "released", "", "the released version's binary, for every third worker; empty: none")
	flag.StringVar(&o.older, "migrate", "", "only migrate a cluster of this binary, which is older than the previous release")
	flag.StringVar(&o.data, "data", ".data/rollout", "directory for the run's data, on a disk")
	flag.IntVar(&o.rounds, "rounds", 10, "replace all workers so often")
	flag.IntVar(&o.masterRounds, "master-rounds", 10, "restart all masters so often")
	flag.IntVar(&o.workers, "workers", 3, "so many at a time")
	flag.DurationVar(&o.grace, "grace", time.Second, "from SIGTERM to SIGKILL")
	limit := flag.Duration("limit", 5*time.Minute, "how long the run may take")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeoutCause(ctx, *limit, fmt.Errorf("not done after %v", *limit))
	defer cancel()
	var summary any
	var err error
	if o.older != "" {
		summary, err = "rollout: migration from "+o.older, withCluster(o, func(c *localcluster.Cluster) error { return migrate(ctx, c, o) })
	} else {
		summary, err = run(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "rollout: FAILED:", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	fmt.Println(summary)
	if err != nil {
		os.Exit(1)
	}
}

type options struct {
	binary, released, data string
	rounds, workers        int
	older                  string
	masterRounds           int
	grace                  time.Duration
}

// verdict counts the replaced workers and the outcomes of the tasks.
type verdict struct {
	replaced, submitted, succeeded, unsuccessful, crashes, missing, concurrentRuns int
}

func (v verdict) String() string {
	return fmt.Sprintf("rollout: workers_replaced=%d submitted=%d succeeded=%d unsuccessful=%d crashes=%d missing=%d twice_at_once=%d",
		v.replaced, v.submitted, v.succeeded, v.unsuccessful, v.crashes, v.missing, v.concurrentRuns)
}

func run(ctx context.Context, o options) (v verdict, err error) {
	if o.released != "" {
		if err := withCluster(o, func(c *localcluster.Cluster) error { return upgrade(ctx, c, o) }); err != nil {
			return v, err
		}
	}
	err = withCluster(o, func(c *localcluster.Cluster) (err error) {
		v, err = rollOut(ctx, c, o)
		return err
	})
	return v, err
}

// withCluster calls do with a cluster that is not started yet. It keeps the cluster's data if do
// fails.
func withCluster(o options, do func(*localcluster.Cluster) error) error {
	dir, storage, err := localcluster.MakeRunDir(o.data)
	if err != nil {
		return err
	}
	fmt.Printf("rollout: data in %s on %s\n", dir, storage)
	c, err := localcluster.NewCluster(o.binary, dir, 3)
	if err != nil {
		return err
	}
	if err := errors.Join(do(c), c.Close()); err != nil {
		fmt.Fprint(os.Stderr, c.Logs())
		return err
	}
	return os.RemoveAll(dir)
}

// rollOut repeatedly restarts all masters, and then repeatedly replaces all workers.
func rollOut(ctx context.Context, c *localcluster.Cluster, o options) (v verdict, err error) {
	if err = c.Start(); err == nil {
		_, err = c.Leader(ctx)
	}
	if err != nil {
		return v, err
	}
	masters, err := restartMasters(ctx, c, client.Config{Masters: c.Addrs()}, make([]string, o.masterRounds))
	fmt.Println(masters)
	if err != nil || o.rounds == 0 {
		return v, err
	}
	fleet, err := newWorkerFleet(c, o)
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, fleet.close()) }()
	load, err := newTaskLoad(c.Addrs(), c.Dir())
	if err != nil {
		return v, err
	}
	defer load.close()
	if err := fleet.deploy(ctx); err != nil {
		return v, err
	}
	stopLoad := load.start(ctx, fleet.newestVersion)
	for range o.rounds {
		if err = fleet.deploy(ctx); err != nil {
			break
		}
	}
	if err = errors.Join(err, stopLoad()); err != nil {
		return v, err
	}
	if v, err = load.verify(ctx); err != nil {
		return v, err
	}
	v.replaced = fleet.replaced
	switch {
	case v.missing+v.concurrentRuns > 0:
		err = invariant.Violation("S1, S7", "%d tasks are lost, and %d ran twice at once", v.missing, v.concurrentRuns)
	case v.crashes > 0:
		err = invariant.Violation("S8", "deployments count as a crash for %d tasks", v.crashes)
	case v.submitted == 0 || v.succeeded != v.submitted:
		err = fmt.Errorf("%d of %d tasks succeeded during deployments", v.succeeded, v.submitted)
	}
	return v, err
}
