package dashboard

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// clusterPage is the page that shows the health of the masters.
type clusterPage struct {
	Leads    leaderTenure
	Spare    int // how many more masters can fail without losing the quorum
	Answer   int // the number of masters that respond
	Masters  []masterRow
	Level    uint32
	Possible uint32 // the highest feature level that every master supports
	Plan     string // follows Possible, and says when the upgrade will be finalized
	Security string // "tls", "mixed" or "plain"
	Status   cluster.Status
	Counters []explainedCounter
	// Archive is the status of this master's copy of the archive of finished tasks.
	Archive *taskraftv1.ArchiveStatus
}

// masterRow is one master's row of the Cluster page.
type masterRow struct {
	Name, Role, HTTP, Page, GRPC string
	Leader, Voter, Answers       bool
	Error                        string
	Behind, Disk, Write, Clock   healthValue
	DiskUsed                     int // percent; 0 if unknown
	Version                      string
	Up                           string // the master's uptime
}

// healthValue is a formatted value, and whether it indicates a problem.
type healthValue struct {
	Text string
	Bad  bool
}

func (h *Handler) loadClusterPage(r *http.Request) (string, any, error) {
	p := &clusterPage{Status: h.cfg.Node.Status(), Leads: h.leaderLog.correct(h.health.leaderTenure())}
	p.Counters = nonzeroNotableCounters(p.Status.Counters)
	s := h.health.get(r.Context())
	if s == nil { // no health check has completed yet, not even of this master
		return "Cluster", p, nil
	}
	members := s.cluster.Members
	p.Spare = healthcheck.FailureTolerance(members)
	p.Level, p.Possible = s.cluster.Levels()
	p.Plan = s.cluster.DescribePlannedFinalize()
	addresses := h.members.get(r.Context(), h.cfg.Node)
	for _, m := range s.cluster.Masters {
		row := newMasterRow(m, p.Leads.Name)
		if i := slices.IndexFunc(addresses, func(x cluster.Member) bool { return x.Name == m.Name }); i >= 0 {
			row.HTTP = addresses[i].HTTP
			row.GRPC = addresses[i].GRPC
			row.Voter = addresses[i].Voter
			row.Page = urlScheme(r) + row.HTTP + "/ui/"
		}
		if i := slices.IndexFunc(members, func(x *taskraftv1.Member) bool { return x.GetName() == m.Name }); i >= 0 && row.Answers {
			offset := members[i].GetClockOffset().AsDuration()
			row.Clock.Text = fmt.Sprintf("%d ms", offset.Milliseconds())
			row.Clock.Bad = row.Clock.Bad || healthcheck.IsClockSkewed(offset)
		}
		if row.Answers {
			p.Answer++
		}
		if m.Name == h.cfg.Name {
			p.Security, p.Archive = m.Status.GetSecurity(), m.Status.GetArchive()
		}
		p.Masters = append(p.Masters, row)
	}
	return "Cluster", p, nil
}

// maxUpToDateLag is the number of log entries by which a master may lag and still be shown as up to
// date. The masters report their indexes at slightly different times, and that many entries may be
// written in between.
const maxUpToDateLag = 100

// newMasterRow formats a master's status, and flags the values that indicate a problem.
func newMasterRow(m healthcheck.Master, leader string) masterRow {
	s := m.Status
	row := masterRow{Name: m.Name, Role: s.GetRole(), Leader: m.Name == leader && leader != "", Answers: s != nil, Error: m.Error, Version: s.GetVersion()}
	if s == nil {
		return row
	}
	alarmed := func(name string) bool { return slices.Contains(s.GetAlarms(), name) }
	row.Behind = healthValue{"up to date", false}
	if m.Lag > maxUpToDateLag {
		row.Behind = healthValue{formatNumber(m.Lag) + " entries behind", healthcheck.IsLagging(m.Lag)}
	}
	if total := s.GetDiskTotal(); total > 0 {
		row.Disk = healthValue{formatDiskSize(s.GetDiskFree()) + "\u00a0free", alarmed(cluster.AlarmDiskLow)}
		row.DiskUsed = int(100 - 100*s.GetDiskFree()/total)
	}
	if p99 := s.GetFsyncP99().AsDuration(); p99 > 0 {
		row.Write = healthValue{quantity.FormatApproxDuration(s.GetFsyncP50().AsDuration()) + ", p99 " + quantity.FormatApproxDuration(p99), alarmed(cluster.AlarmSlowDisk)}
	}
	row.Clock.Bad = alarmed(cluster.AlarmClockSkew)
	if t := s.GetStartTime(); t != nil {
		row.Up = formatCoarseDuration(time.Since(t.AsTime()))
	}
	return row
}

// formatDiskSize formats a number of bytes in MiB, GiB or TiB.
func formatDiskSize(n uint64) string {
	switch {
	case n >= 1<<40:
		return fmt.Sprintf("%.1f\u00a0TiB", float64(n)/(1<<40))
	case n >= 1<<30:
		return fmt.Sprintf("%.1f\u00a0GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%d\u00a0MiB", n>>20)
}

// explainedCounter is a counter's value with an explanation of what it counts.
type explainedCounter struct {
	Name, Means string
	Value       uint64
}

// notableCounters are the counters of failures and recoveries, the most serious first. The other
// counters are useful only in graphs, and /metrics has them.
var notableCounters = []explainedCounter{
	{Name: "event_segments_dropped", Means: "event log segments that could not be written: readers of those events get an error"},
	{Name: "proposals_overloaded", Means: "calls rejected because the leader was overloaded: clients retry them"},
	{Name: "sessions_expired", Means: "worker sessions that expired after missed heartbeats: their tasks were requeued"},
	{Name: "slow_consumers", Means: "workers or watchers disconnected because they did not read their stream"},
	{Name: "attach_again", Means: "workers told to reconnect because their session was out of date"},
	{Name: "elections", Means: "elections won by this master"},
	{Name: "observed_death_failovers", Means: "elections started early because a majority saw the leader's process exit"},
	{Name: "silent_leader_failovers", Means: "elections started early because a majority of the masters stopped hearing from the leader"},
	{Name: "snapshots_installed", Means: "snapshots installed because this master had fallen too far behind"},
	{Name: "event_reads_compacted", Means: "requests for events that are no longer retained"},
}

func nonzeroNotableCounters(all map[string]uint64) []explainedCounter {
	var out []explainedCounter
	for _, c := range notableCounters {
		c.Value = all[c.Name]
		if c.Value > 0 {
			out = append(out, c)
		}
	}
	return out
}
