package clustermap

import (
	"slices"
	"strings"
)

// ClustersFor returns the names of the clusters that workers serve a queue on. Submits go to the first.
// An entry with the queue's name counts before those with a *, and of these the longest.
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

// Cluster returns the cluster of that name, nil if there is none.
func (m *Map) Cluster(name string) *Cluster {
	i := slices.IndexFunc(m.Clusters, func(c Cluster) bool { return c.Name == name })
	if i < 0 {
		return nil
	}
	return &m.Clusters[i]
}

// Names returns the clusters' names as a sentence has them.
func (m *Map) Names() string {
	names := make([]string, len(m.Clusters))
	for i, c := range m.Clusters {
		names[i] = c.Name
	}
	return strings.Join(names, ", ")
}
