package client

import (
	"errors"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/internal/calls/clustermap"
)

// Clusters holds a [Client] for each cluster of a cluster map, which assigns queues to clusters.
// When a queue moves, only the map changes, not your code.
//
// Ids of tasks, batches and schedules are unique only within a cluster. Make all later calls about
// a task through the Client that submitted it.
type Clusters struct {
	clusterMap *clustermap.Map
	clients    map[string]*Client
	single     *Client // serves every queue if there is no cluster map
}

// OpenClusters reads the cluster map in file, usually named by the environment variable
// TASKRAFT_CLUSTERS, and creates its Clients. Addresses and credentials come from the map, and all
// other settings from cfg. If file is empty, all queues belong to the cluster of cfg.
func OpenClusters(file string, cfg Config) (*Clusters, error) {
	if file == "" {
		single, err := New(cfg)
		return &Clusters{single: single}, err
	}
	clusterMap, err := clustermap.Read(file)
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	cs := &Clusters{clusterMap: clusterMap, clients: make(map[string]*Client, len(clusterMap.Clusters))}
	for i := range clusterMap.Clusters {
		cluster := &clusterMap.Clusters[i]
		c, err := openMappedCluster(file, clusterMap, cluster, cfg)
		if err != nil {
			return nil, errors.Join(err, cs.Close())
		}
		cs.clients[cluster.Name] = c
	}
	return cs, nil
}

// OpenCluster is like [OpenClusters], but opens only the named cluster of the map. It does not
// require credentials for the other clusters.
func OpenCluster(file, cluster string, cfg Config) (*Client, error) {
	clusterMap, err := clustermap.Read(file)
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	found := clusterMap.Cluster(cluster)
	if found == nil {
		return nil, fmt.Errorf("start client: %s: there is no cluster %q: want %s", file, cluster, clusterMap.Names())
	}
	return openMappedCluster(file, clusterMap, found, cfg)
}

func openMappedCluster(file string, clusterMap *clustermap.Map, cluster *clustermap.Cluster, cfg Config) (*Client, error) {
	cfg.Masters = cluster.Masters
	cfg.Token = ""
	cfg.TokenFile = cluster.TokenFile
	cfg.ClusterKeyFile = cluster.ClusterKeyFile
	cfg.CAFile = cluster.CAFile
	c, err := New(cfg)
	if err != nil {
		return nil, fmt.Errorf("%s: clusters.%s: %w", file, cluster.Name, err)
	}
	c.placement = &clusterPlacement{cluster.Name, clusterMap}
	return c, nil
}

// For returns the Client of the cluster that receives the queue's tasks. That Client rejects tasks
// for queues in other clusters.
func (cs *Clusters) For(queue string) *Client {
	if cs.clusterMap == nil {
		return cs.single
	}
	return cs.clients[cs.clusterMap.ClustersFor(queue)[0]]
}

// Named returns the Client of the cluster with this name, such as the Cluster of an earlier
// [Receipt]. It returns nil if the map has no such cluster. Without a map, the only name is the
// empty string.
func (cs *Clusters) Named(cluster string) *Client {
	if cs.clusterMap == nil && cluster == "" {
		return cs.single
	}
	return cs.clients[cluster]
}

// Close closes the Clients.
func (cs *Clusters) Close() error {
	if cs.single != nil {
		return cs.single.Close()
	}
	var errs []error
	for _, c := range cs.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// clusterPlacement identifies a Client's cluster within a cluster map. Its methods accept a nil
// receiver, which stands for a Client without a map.
type clusterPlacement struct {
	cluster    string
	clusterMap *clustermap.Map
}

func (p *clusterPlacement) clusterName() string {
	if p == nil {
		return ""
	}
	return p.cluster
}

func describeCluster(name string) string {
	if name == "" {
		return "a client without a cluster map"
	}
	return "cluster " + name
}

// check returns the fields of t that refer to a different cluster. Tasks that are submitted
// together share one log entry, as do a task's completion and its callbacks, so they must all be in
// one cluster.
func (p *clusterPlacement) check(t *Task, prefix string) []Field {
	var bad []Field
	if p != nil {
		if queueCluster := p.clusterMap.ClustersFor(t.Queue)[0]; queueCluster != p.cluster {
			bad = append(bad, fieldError(prefix+"queue", "got a queue in cluster %s, want a queue in cluster %s, which this task is submitted to", queueCluster, p.cluster))
		}
		bad = append(bad, p.checkCallbackQueues(t.OnSuccess, prefix+"on_success")...)
		bad = append(bad, p.checkCallbackQueues(t.OnDead, prefix+"on_dead")...)
		bad = append(bad, p.checkCallbackQueues(t.FollowUp, prefix+"follow_up")...)
	}
	for i, parent := range t.AfterReceipts {
		if parent.Cluster != p.clusterName() {
			bad = append(bad, fieldError(fmt.Sprintf("%safter_receipts[%d]", prefix, i), "got a task in %s, want a task in %s, which this task is submitted to", describeCluster(parent.Cluster), describeCluster(p.clusterName())))
		}
	}
	return bad
}

// checkCallbackQueues returns an error for each callback whose queue has no workers in this
// cluster, according to the cluster map. The masters submit callbacks themselves. A queue that is
// moving to another cluster is therefore accepted, as long as workers still serve it in this one.
func (p *clusterPlacement) checkCallbackQueues(tasks []Task, name string) []Field {
	if p == nil {
		return nil
	}
	var bad []Field
	for i := range tasks {
		if queueClusters := p.clusterMap.ClustersFor(tasks[i].Queue); !slices.Contains(queueClusters, p.cluster) {
			bad = append(bad, fieldError(fmt.Sprintf("%s[%d].queue", name, i), "got a queue in cluster %s, want a queue in cluster %s, like the previous task", queueClusters[0], p.cluster))
		}
	}
	return bad
}

// check returns the invalid fields of t that the client can detect, including references to other
// clusters. prefix is prepended to the field names.
func (c *Client) check(t *Task, prefix string) []Field {
	bad := t.check(prefix)
	if c.placement != nil || t.AfterReceipts != nil {
		bad = append(bad, c.placement.check(t, prefix)...)
	}
	return bad
}

// checkTasks returns the invalid fields of a list of tasks. name is the field name of the list.
func (c *Client) checkTasks(tasks []Task, name string) []Field {
	var bad []Field
	for i := range tasks {
		if c.check(&tasks[i], "") != nil {
			bad = append(bad, c.check(&tasks[i], fmt.Sprintf("%s[%d].", name, i))...)
		}
	}
	return bad
}
