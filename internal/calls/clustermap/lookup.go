package clustermap

import (
	"slices"
	"strings"
)

// ClustersFor returns the names of the clusters on which workers serve a queue. Submits go to the
// first cluster. An entry with the queue's exact name takes precedence, followed by the wildcard
// entry with the longest prefix.
func (m *Map) ClustersFor(queue string) []string {
	if queue == "" {
		queue = "default"
	}
	if names := m.queues[queue]; names != nil {
		return names
	}
	for n := len(queue); n > 0; n-- {
		if names := m.queues[queue[:n]+"*"]; names != nil {
			return names
		}
	}
	return m.queues["*"]
}

// Cluster returns the cluster with the given name, or nil if there is none.
func (m *Map) Cluster(name string) *Cluster {
	i := slices.IndexFunc(m.Clusters, func(c Cluster) bool { return c.Name == name })
	if i < 0 {
		return nil
	}
	return &m.Clusters[i]
}

// Names returns the names of all clusters, separated by commas, for use in messages.
func (m *Map) Names() string {
	names := make([]string, len(m.Clusters))
	for i, c := range m.Clusters {
		names[i] = c.Name
	}
	return strings.Join(names, ", ")
}
