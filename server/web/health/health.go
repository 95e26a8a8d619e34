package health

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
)

const (
	// maxUnappliedEntries is how many committed entries a ready master may still have to apply.
	maxUnappliedEntries = 1000
	// maxLeaderContactAge is how long a ready follower may have had no contact with the leader.
	maxLeaderContactAge = 3 * time.Second
)

// Node is the part of a master that the checks inspect.
type Node interface {
	Status() cluster.Status
	Position() leader.Position
	CaughtUp() bool
	Leader() (leader.Leader, <-chan struct{})
}

// Checker serves the health checks of one master.
type Checker struct{ node Node }

// New returns a Checker for a node.
func New(n Node) *Checker { return &Checker{node: n} }

// ServeLive responds with 200 as long as the process serves HTTP. It does not require a quorum, so
// that a master is not restarted because others are down. While the master knows no leader, it sets
// the header Taskraft-Leaderless, which makes the SDKs move their calls to a master that knows one.
func (c *Checker) ServeLive(w http.ResponseWriter, _ *http.Request) {
	if l, _ := c.node.Leader(); l.Name == "" {
		w.Header().Set("Taskraft-Leaderless", "true")
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write([]byte(`{"live":true}` + "\n")) // fails only if the client has disconnected
}

// Check is one condition of readiness.
type Check struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Reason string `json:"reason,omitempty"` // why the check has failed, or a warning if OK is true
}

// Report is the response body of /readyz.
type Report struct {
	Ready  bool    `json:"ready"`
	Name   string  `json:"name"`
	Role   string  `json:"role"`
	Checks []Check `json:"checks"`
}

// ServeReady responds with 200 if every check passes, and otherwise with 503. Set hideReasons for
// an unauthenticated caller, to omit the reasons of the checks.
func (c *Checker) ServeReady(w http.ResponseWriter, hideReasons bool) {
	r := c.Report()
	for i := range r.Checks {
		if hideReasons {
			r.Checks[i].Reason = ""
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if !r.Ready {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(r) // fails only if the client has disconnected
}

// Report runs every readiness check.
func (c *Checker) Report() Report {
	st, pos := c.node.Status(), c.node.Position()
	leader, _ := c.node.Leader()
	r := Report{Ready: true, Name: st.Name, Role: st.Role}
	check := func(name string, ok bool, format string, args ...any) {
		x := Check{Name: name, OK: ok}
		if !ok {
			x.Reason = fmt.Sprintf(format, args...)
			r.Ready = false
		}
		r.Checks = append(r.Checks, x)
	}
	check("formed", st.ClusterID != "", "not yet a member of a cluster")
	check("leader", leader.Name != "", "no leader is known: a majority of the masters is needed: start them, or see taskraft cluster recover if they are permanently lost")
	if c.node.CaughtUp() {
		check("caught_up", st.Commit <= st.Applied+maxUnappliedEntries, "%d entries are still to be applied", st.Commit-min(st.Applied, st.Commit))
		// The lag cannot be measured yet. Raft's heartbeats do not carry the commit index, so a master
		// that has just started may not know how far behind it is.
	} else {
		check("caught_up", false, "the master has not caught up with a leader since it started")
	}
	check("fresh", pos.Age <= maxLeaderContactAge && pos.Term == st.Term, "last contact with the leader of term %d was %s ago, and the state is from term %d", st.Term, pos.Age.Round(time.Millisecond), pos.Term)
	check("disk_space", !slices.Contains(st.Alarms, cluster.AlarmDiskLow), "free space is low: submits are rejected")
	check("voter", !st.Learner, "the master is not a voter yet")
	// A master that is still copying the archive, stored output or events fails this check only if
	// another master can serve in the meantime. If all masters are copying, as after a restore,
	// clients must still be able to reach them.
	check("history", st.HistoryCopy == nil || !st.HistoryCopy.Unready, "the archive, stored output and events are still being copied")
	r.addWarnings(st.Alarms)
	return r
}

// addWarnings adds checks for the alarms that need attention, but do not make a master unready.
func (r *Report) addWarnings(alarms []string) {
	for _, x := range []struct{ alarm, name, reason string }{
		{cluster.AlarmSlowDisk, "disk_speed", "writes take too long for the heartbeat"},
		{cluster.AlarmMemoryLow, "memory", "memory is nearly full: submits are rejected"},
		{cluster.AlarmClockSkew, "clock", "the clock differs from the masters' median"},
		{cluster.AlarmClusterTime, "time", "the cluster's time differs from the masters' clocks"},
		{cluster.AlarmDataDamaged, "damage", "damaged data has not been repaired yet"},
		{cluster.AlarmDiverged, "tables", "the masters' states differ, and no majority agrees: compare them with cluster digest"},
		{cluster.AlarmTasksAtRisk, "tasks", "a stopped master may be the only one that has some acknowledged tasks: save them with cluster recover"},
		{cluster.AlarmCertBroken, "certificate", "the --tls-cert and --tls-key files are invalid: the previous certificate is still in use"},
		{cluster.AlarmCertExpiring, "certificate_end", "the --tls-cert certificate has expired or expires soon"},
		{cluster.AlarmIssuerKeys, "issuer_keys", "the signing keys of an identity provider are more than a day old"},
	} {
		c := Check{Name: x.name, OK: true}
		if slices.Contains(alarms, x.alarm) {
			c.Reason = "warning: " + x.reason
		}
		r.Checks = append(r.Checks, c)
	}
}
