package readiness

import (
	"fmt"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

const (
	// maxUnappliedEntries is how many committed entries a master may still have to apply.
	maxUnappliedEntries = 1000
	// maxLeaderContactAge is how long a follower may have had no contact with the leader.
	maxLeaderContactAge = 3 * time.Second
)

// Facts are the inputs of the checks of one master.
type Facts struct {
	Formed, HasLeader bool
	CaughtUp          bool   // the master has caught up with a leader since it started
	Unapplied         uint64 // the number of committed entries that are still to be applied
	LeaderContactAge  time.Duration
	Term, AppliedTerm uint64
	Learner           bool
	DiskLow           bool
	CopiesHistory     bool
}

// Check is the result of one condition of readiness.
type Check struct {
	Name string
	// OK is false if the check makes the master unready.
	OK bool
	// Reason is why the check has failed, or a warning if OK is true. It is empty if the condition
	// holds.
	Reason string
}

// condition is one condition of readiness. severity and reason apply if holds is false.
type condition struct {
	name     string
	holds    bool
	severity peers.Severity
	reason   string
}

func (f Facts) conditions() []condition {
	caughtUp := condition{"caught_up", f.Unapplied <= maxUnappliedEntries, peers.Lagging, fmt.Sprintf("%d entries are still to be applied", f.Unapplied)}
	if !f.CaughtUp {
		// The lag cannot be measured yet. Raft's heartbeats do not carry the commit index, so a
		// master that has just started may not know how far behind it is.
		caughtUp = condition{"caught_up", false, peers.OutOfQuorum, "the master has not caught up with a leader since it started"}
	}
	return []condition{
		{"formed", f.Formed, peers.OutOfQuorum, "not yet a member of a cluster"},
		{
			"leader", f.HasLeader, peers.OutOfQuorum,
			"no leader is known: a majority of the masters is needed: start them, or see taskraft cluster recover if they are permanently lost",
		},
		caughtUp,
		{
			"fresh", f.LeaderContactAge <= maxLeaderContactAge && f.AppliedTerm == f.Term, peers.OutOfQuorum,
			fmt.Sprintf("last contact with the leader of term %d was %s ago, and the state is from term %d", f.Term, f.LeaderContactAge.Round(time.Millisecond), f.AppliedTerm),
		},
		{"disk_space", !f.DiskLow, peers.LowOnDisk, "free space is low: submits are rejected"},
		{"voter", !f.Learner, peers.OutOfQuorum, "the master is not a voter yet"},
		{"history", !f.CopiesHistory, peers.MissingHistory, "the archive, stored output and events are still being copied"},
	}
}

// Severity returns the severity of the master's worst failed check, or peers.Healthy.
func (f Facts) Severity() peers.Severity {
	worst := peers.Healthy
	for _, c := range f.conditions() {
		if !c.holds {
			worst = max(worst, c.severity)
		}
	}
	return worst
}

// Checks runs every check. others holds the recent pongs of the other masters. The master is ready
// if all results are OK.
func (f Facts) Checks(others []peers.Pong) []Check {
	best := peers.OutOfQuorum
	for _, pong := range others {
		best = min(best, pong.Severity)
	}
	var checks []Check
	for _, c := range f.conditions() {
		switch {
		case c.holds:
			checks = append(checks, Check{Name: c.name, OK: true})
		case c.severity == peers.OutOfQuorum || best < c.severity:
			checks = append(checks, Check{Name: c.name, Reason: c.reason})
		default:
			checks = append(checks, Check{Name: c.name, OK: true, Reason: "warning: " + c.reason + ", but no other master is in a better state"})
		}
	}
	return checks
}
