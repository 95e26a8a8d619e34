package healthcheck

import (
	"slices"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxLeaderContactAge is the longest time since a healthy follower last heard from the leader.
// /readyz uses the same limit.
const maxLeaderContactAge = 3 * time.Second

// checkReplication reports masters that respond, but could not help to form the next quorum.
func (l *List) checkReplication(c *Cluster) {
	if c.Leader == "" {
		return
	}
	for _, m := range c.Masters {
		subject := m.Status.GetName()
		if !c.isConnected(subject) { // already reported
			continue
		}
		if age := m.Status.GetPosition().GetAge().AsDuration(); age > maxLeaderContactAge {
			l.Add(Problem, "replication", subject, "check its log, and the network between the masters", "has not heard from the leader for %s", quantity.FormatApproxDuration(age))
		} else if m.Stalled && !IsLagging(m.Lag) {
			l.Add(Problem, "replication", subject, "check its log and its disk, and the network between the masters", "is behind the leader and is not catching up")
		}
		for _, other := range m.Sees {
			if !other.GetReachable() && other.GetName() != subject && c.isConnected(other.GetName()) {
				l.Add(Problem, "network", subject, networkAdvice(other), "cannot reach %s", other.GetName())
			}
		}
	}
}

// isResponding reports whether the named master responds on its client port.
func (c *Cluster) isResponding(name string) bool {
	return slices.ContainsFunc(c.Masters, func(m Master) bool { return m.Status != nil && m.Status.GetName() == name })
}

// isConnected reports whether the named master responds, and the leader does not list it as
// unreachable.
func (c *Cluster) isConnected(name string) bool {
	return c.isResponding(name) && !slices.ContainsFunc(c.Members, func(m *taskraftv1.Member) bool { return m.GetName() == name && !m.GetReachable() })
}

func networkAdvice(to *taskraftv1.Member) string {
	return "check the firewall and the network on the way to the Raft address " + to.GetRaft()
}
