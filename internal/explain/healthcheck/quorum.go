package healthcheck

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Cluster is the input of a health check. Fields that could not be observed are left empty.
type Cluster struct {
	Leader  string // name; empty without a serving leader
	Masters []Master
	Members []*taskraftv1.Member // as the leader sees them
	Given   bool                 // the user has listed the masters with --masters
}

// Master holds one master's own status, or the error with which the request for it failed.
type Master struct {
	Name    string // set for an unresponsive master too, if another master knows it
	Address string
	Error   string
	Lag     uint64                        // entries behind the leader
	Status  *taskraftv1.GetStatusResponse // nil if the master does not respond
	Sees    []*taskraftv1.Member          // the cluster's members, as this master reports them
	// Stalled means that the master is behind the leader, and applied no log entries during several
	// seconds of observation.
	Stalled bool
}

// RegainQuorumAdvice is the advice for a cluster without a leader.
const RegainQuorumAdvice = "start a majority of the masters, and check in their logs that they reach each other; " +
	"if a majority is permanently lost, see taskraft cluster recover --help"

// CheckMasters checks what the masters report about themselves and about each other.
func (l *List) CheckMasters(c *Cluster) {
	l.checkQuorum(c)
	l.checkUnreachable(c)
	l.checkReplication(c)
	for i := range c.Masters {
		if c.Masters[i].Status != nil {
			l.checkMaster(&c.Masters[i])
		}
	}
	l.checkMembers(c)
	l.checkTimeZoneData(c)
	l.checkSecurity(c)
}

// checkQuorum checks that there is a leader, that all masters belong to one cluster, and that the
// leader reaches every member.
func (l *List) checkQuorum(c *Cluster) {
	responding, clusters := 0, map[string]bool{}
	for _, m := range c.Masters {
		if m.Status != nil {
			responding++
		}
		if id := m.Status.GetClusterId(); id != "" { // a master that is waiting to join has no cluster id
			clusters[id] = true
		}
	}
	if c.Leader == "" {
		l.Add(Problem, "quorum", "", RegainQuorumAdvice, "there is no leader: %d of %d masters respond", responding, c.countMasters())
	}
	if len(clusters) > 1 {
		l.Add(Problem, "identity", "", "correct --masters", "the masters belong to %d different clusters", len(clusters))
	}
	tolerance := "the cluster cannot survive another failure"
	if n := FailureTolerance(c.Members); n > 0 {
		tolerance = fmt.Sprintf("%d more can fail", n)
	}
	for _, m := range c.Members {
		if m.GetReachable() {
			continue
		}
		advice := "start it, or remove it from the cluster"
		if c.isResponding(m.GetName()) {
			advice = networkAdvice(m)
		}
		l.Add(Problem, "quorum", m.GetName(), advice, "does not answer the leader: %s", tolerance)
	}
}

// countMasters returns the number of distinct masters. One master can be listed as unresponsive at
// several addresses after its address has changed. So if the name of any unresponsive master is
// known, countMasters counts names instead of addresses.
func (c *Cluster) countMasters() int {
	names, known := map[string]bool{}, false
	for _, m := range c.Masters {
		if m.Name != "" {
			names[m.Name], known = true, known || m.Status == nil
		}
	}
	if known {
		return len(names)
	}
	return len(c.Masters)
}

// FailureTolerance returns how many more voters may fail without the loss of the quorum.
func FailureTolerance(members []*taskraftv1.Member) int {
	voters, up := 0, 0
	for _, m := range members {
		if m.GetVoter() {
			voters++
			if m.GetReachable() {
				up++
			}
		}
	}
	return max(up-voters/2-1, 0)
}

// checkUnreachable reports the masters that did not respond to the health check. It skips those
// that the leader cannot reach either, because checkQuorum reports them.
func (l *List) checkUnreachable(c *Cluster) {
	for _, m := range c.Masters {
		reported := slices.ContainsFunc(c.Members, func(x *taskraftv1.Member) bool { return x.GetGrpc() == m.Address && !x.GetReachable() })
		if m.Status != nil || reported {
			continue
		}
		subject, advice := "no master responds", "start it"
		if m.Name != "" {
			subject = "does not answer"
		}
		if c.Given {
			advice += ", or remove it from --masters if it is there"
		}
		l.Add(Problem, "reachable", m.Name, advice, "%s at %s: %s", subject, m.Address, m.Error)
	}
}
