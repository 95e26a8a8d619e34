package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/taskraft/taskraft/internal/calls/clustermap"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// home is the cluster of a worker that follows a map.
type home struct {
	cluster string
	places  *clustermap.Map
}

// runClusters runs one worker for each cluster that has queues of cfg. They share the slots. When one
// of them cannot go on, the others drain, too: whoever starts the process again should learn of it.
func runClusters(ctx context.Context, cfg Config, boot string) error {
	places, err := clustermap.Read(cfg.Clusters)
	if err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	queues := make(map[string][]Queue)
	for _, q := range cfg.Queues {
		for _, cluster := range places.ClustersFor(q.Name) {
			queues[cluster] = append(queues[cluster], q)
		}
	}
	if err := cfg.checkShared(len(queues)); err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var all sync.WaitGroup
	errs := make([]error, len(places.Clusters))
	var shared *shares
	if len(queues) > 1 {
		shared = newShares(cfg.Slots, len(queues))
		all.Go(func() { shared.run(ctx) })
	}
	for i, cluster := range places.Clusters {
		if queues[cluster.Name] == nil {
			continue
		}
		own := cfg
		own.Queues, own.Masters = queues[cluster.Name], cluster.Masters
		own.Token, own.TokenFile, own.ClusterKeyFile, own.CAFile = "", cluster.TokenFile, cluster.ClusterKeyFile, cluster.CAFile
		own.Logger = cfg.Logger.With("cluster", cluster.Name)
		w := &worker{cfg: own, boot: boot, home: &home{cluster.Name, places}, shares: shared}
		all.Go(func() {
			defer stop()
			if err := w.run(ctx); err != nil {
				errs[i] = fmt.Errorf("cluster %s: %w", cluster.Name, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// checkShared prepares a worker for several clusters, and refuses what it can only have in one.
func (c *Config) checkShared(clusters int) error {
	switch {
	case clusters < 2:
		return nil
	case c.Push != nil:
		return errors.New("a push worker can serve only one cluster, but its queues are in several")
	case c.ExitWhenDone:
		return errors.New("ExitWhenDone requires all queues to be in one cluster")
	case len(c.Has) > 0:
		return errors.New("a worker with resources (Has) can serve only one cluster, but its queues are in several")
	}
	if tell := c.OnOutcome; tell != nil {
		var one sync.Mutex
		c.OnOutcome = func(s Settled) {
			one.Lock()
			defer one.Unlock()
			tell(s)
		}
	}
	return nil
}

func (h *home) name() string {
	if h == nil {
		return ""
	}
	return h.cluster
}

// checkFollowing refuses tasks that belong to another cluster: the masters submit them together with
// what this one does.
func (h *home) checkFollowing(specs ...*taskraftv1.TaskSpec) error {
	if h == nil {
		return nil
	}
	for _, s := range specs {
		if at := h.places.ClustersFor(s.GetQueue()); !slices.Contains(at, h.cluster) {
			return fmt.Errorf("queue %s is in cluster %s, but a follow-up must stay in its task's cluster, %s: submit it with a client", cmp.Or(s.GetQueue(), "default"), at[0], h.cluster)
		}
	}
	return nil
}
