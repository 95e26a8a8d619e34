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

// homeCluster identifies the cluster that a worker serves within a cluster map. It is nil if
// Config.Clusters is not set.
type homeCluster struct {
	cluster    string
	clusterMap *clustermap.Map
}

// runClusters runs one worker for each cluster that has any of the queues in cfg. The workers share
// the slots. If one of them stops, the others drain too, so that the process exits and its
// supervisor notices the failure.
func runClusters(ctx context.Context, cfg Config, bootID string, declarer *scheduleDeclarer) error {
	clusterMap, err := clustermap.Read(cfg.Clusters)
	if err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	queues := make(map[string][]Queue)
	for _, q := range cfg.Queues {
		for _, cluster := range clusterMap.ClustersFor(q.Name) {
			queues[cluster] = append(queues[cluster], q)
		}
	}
	if err := cfg.prepareForClusters(len(queues)); err != nil {
		return fmt.Errorf("start worker: %w", err)
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	errs := make([]error, len(clusterMap.Clusters))
	var balancer *slotBalancer
	if len(queues) > 1 {
		balancer = newSlotBalancer(cfg.Slots, len(queues))
		wg.Go(func() { balancer.run(ctx) })
	}
	for i, cluster := range clusterMap.Clusters {
		if queues[cluster.Name] == nil {
			continue
		}
		clusterCfg := cfg
		clusterCfg.Queues = queues[cluster.Name]
		clusterCfg.Masters = cluster.Masters
		clusterCfg.Token = ""
		clusterCfg.TokenFile = cluster.TokenFile
		clusterCfg.ClusterKeyFile = cluster.ClusterKeyFile
		clusterCfg.CAFile = cluster.CAFile
		clusterCfg.Logger = cfg.Logger.With("cluster", cluster.Name)
		w := &worker{cfg: clusterCfg, bootID: bootID, home: &homeCluster{cluster.Name, clusterMap}, balancer: balancer, declarer: declarer}
		wg.Go(func() {
			defer stop()
			if err := w.run(ctx); err != nil {
				errs[i] = fmt.Errorf("cluster %s: %w", cluster.Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// prepareForClusters rejects the options that work only with a single cluster, and serializes the
// calls of OnOutcome. It does nothing for fewer than two clusters.
func (c *Config) prepareForClusters(clusters int) error {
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
	if onOutcome := c.OnOutcome; onOutcome != nil {
		var mu sync.Mutex
		c.OnOutcome = func(s Settled) {
			mu.Lock()
			defer mu.Unlock()
			onOutcome(s)
		}
	}
	return nil
}

func (h *homeCluster) name() string {
	if h == nil {
		return ""
	}
	return h.cluster
}

// checkSameCluster returns an error if the queue of a follow-up or child task is in another
// cluster. The masters submit such tasks together with a change of the running task, which cannot
// span clusters.
func (h *homeCluster) checkSameCluster(specs ...*taskraftv1.TaskSpec) error {
	if h == nil {
		return nil
	}
	for _, s := range specs {
		if clusters := h.clusterMap.ClustersFor(s.GetQueue()); !slices.Contains(clusters, h.cluster) {
			return fmt.Errorf("queue %s is in cluster %s, but a follow-up must stay in its task's cluster, %s: submit it with a client", cmp.Or(s.GetQueue(), "default"), clusters[0], h.cluster)
		}
	}
	return nil
}
