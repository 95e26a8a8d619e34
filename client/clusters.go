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
	places  *clustermap.Map
	clients map[string]*Client
	only    *Client // without a map: for every queue
}

// OpenClusters reads the cluster map in file, usually named by the environment variable
// TASKRAFT_CLUSTERS, and creates its Clients. Addresses and credentials come from the map, and all
// other settings from cfg. If file is empty, all queues belong to the cluster of cfg.
func OpenClusters(file string, cfg Config) (*Clusters, error) {
	if file == "" {
		only, err := New(cfg)
		return &Clusters{only: only}, err
	}
	places, err := clustermap.Read(file)
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	cs := &Clusters{places: places, clients: make(map[string]*Client, len(places.Clusters))}
	for i := range places.Clusters {
		cluster := &places.Clusters[i]
		c, err := openPlace(file, places, cluster, cfg)
		if err != nil {
			return nil, errors.Join(err, cs.Close())
		}
		cs.clients[cluster.Name] = c
	}
	return cs, nil
}

// OpenCluster is like [OpenClusters], but opens only one cluster of the map. It needs no
// credentials for the others.
func OpenCluster(file, cluster string, cfg Config) (*Client, error) {
	places, err := clustermap.Read(file)
	if err != nil {
		return nil, fmt.Errorf("start client: %w", err)
	}
	found := places.Cluster(cluster)
	if found == nil {
		return nil, fmt.Errorf("start client: %s: there is no cluster %q: want %s", file, cluster, places.Names())
	}
	return openPlace(file, places, found, cfg)
}

func openPlace(file string, places *clustermap.Map, cluster *clustermap.Cluster, cfg Config) (*Client, error) {
	cfg.Masters, cfg.Token, cfg.TokenFile, cfg.ClusterKeyFile = cluster.Masters, "", cluster.TokenFile, cluster.ClusterKeyFile
	cfg.CAFile = cluster.CAFile
	c, err := New(cfg)
	if err != nil {
		return nil, fmt.Errorf("%s: clusters.%s: %w", file, cluster.Name, err)
	}
	c.place = &place{cluster.Name, places}
	return c, nil
}

// For returns the Client of the cluster that receives the queue's tasks. That Client rejects tasks
// for queues in other clusters.
func (cs *Clusters) For(queue string) *Client {
	if cs.places == nil {
		return cs.only
	}
	return cs.clients[cs.places.ClustersFor(queue)[0]]
}

// Named returns the Client of the cluster with this name, such as the Cluster of an earlier
// [Receipt]. It returns nil if the map has no such cluster. Without a map, the only name is the
// empty string.
func (cs *Clusters) Named(cluster string) *Client {
	if cs.places == nil && cluster == "" {
		return cs.only
	}
	return cs.clients[cluster]
}

// Close closes the Clients.
func (cs *Clusters) Close() error {
	if cs.only != nil {
		return cs.only.Close()
	}
	var errs []error
	for _, c := range cs.clients {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// place is where a Client stands in a map.
type place struct {
	cluster string
	places  *clustermap.Map
}

func (p *place) name() string {
	if p == nil {
		return ""
	}
	return p.cluster
}

func clusterText(name string) string {
	if name == "" {
		return "a client without a cluster map"
	}
	return "cluster " + name
}

// check returns what of a task is in another cluster. What is submitted together, and what follows,
// is in one log entry.
func (p *place) check(t *Task, prefix string) []Field {
	var bad []Field
	if p != nil {
		if at := p.places.ClustersFor(t.Queue)[0]; at != p.cluster {
			bad = append(bad, field(prefix+"queue", "got a queue in cluster %s, want a queue in cluster %s, which this task is submitted to", at, p.cluster))
		}
		bad = append(bad, p.checkFollowing(t.OnSuccess, prefix+"on_success")...)
		bad = append(bad, p.checkFollowing(t.OnDead, prefix+"on_dead")...)
	}
	for i, parent := range t.AfterReceipts {
		if parent.Cluster != p.name() {
			bad = append(bad, field(fmt.Sprintf("%safter_receipts[%d]", prefix, i), "got a task in %s, want a task in %s, which this task is submitted to", clusterText(parent.Cluster), clusterText(p.name())))
		}
	}
	return bad
}

// checkFollowing checks tasks that the masters submit themselves. Their queues may be about to leave
// the cluster, as long as workers serve them there.
func (p *place) checkFollowing(tasks []Task, name string) []Field {
	if p == nil {
		return nil
	}
	var bad []Field
	for i := range tasks {
		if at := p.places.ClustersFor(tasks[i].Queue); !slices.Contains(at, p.cluster) {
			bad = append(bad, field(fmt.Sprintf("%s[%d].queue", name, i), "got a queue in cluster %s, want a queue in cluster %s, like the previous task", at[0], p.cluster))
		}
	}
	return bad
}

// check returns what is wrong with t, as far as that can be told here; prefix stands before the
// fields' names.
func (c *Client) check(t *Task, prefix string) []Field {
	bad := t.check(prefix)
	if c.place != nil || t.AfterReceipts != nil {
		bad = append(bad, c.place.check(t, prefix)...)
	}
	return bad
}

// checkItems checks the tasks of a list.
func (c *Client) checkItems(tasks []Task, name string) []Field {
	var bad []Field
	for i := range tasks {
		if c.check(&tasks[i], "") != nil {
			bad = append(bad, c.check(&tasks[i], fmt.Sprintf("%s[%d].", name, i))...)
		}
	}
	return bad
}
