package dashboard

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/explain/findings"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// clusterPage is how the masters are.
type clusterPage struct {
	Leads    leadership
	Spare    int // masters that may fail
	Answer   int // of the masters, so many do
	Masters  []masterRow
	Level    uint32
	Possible uint32 // the level that every master knows
	Security string // tls, mixed, plain
	Status   cluster.Status
	Counters []counter
	Archive  *taskraftv1.ArchiveStatus // this master's copy
}

// masterRow is a master with a judgement of each value.
type masterRow struct {
	Name, Role, HTTP, Page, GRPC string
	Leader, Voter, Answers       bool
	Error                        string
	Behind, Disk, Write, Clock   judged
	DiskUsed                     int // percent; 0: unknown
	Version                      string
	Up                           string // for how long it runs
}

// judged is a value that is as it should be, or not.
type judged struct {
	Text string
	Bad  bool
}

func (h *Handler) cluster(r *http.Request) (string, any, error) {
	p := &clusterPage{Status: h.cfg.Node.Status(), Leads: h.watch.led()}
	p.Counters = tellingCounters(p.Status.Counters)
	s := h.watch.get(r.Context())
	if s == nil { // nobody has answered yet, this master neither
		return "Cluster", p, nil
	}
	members := s.cluster.Members
	p.Spare = findings.FailureTolerance(members)
	p.Level, p.Possible = s.cluster.Levels()
	known := h.members.get(r.Context(), h.cfg.Node)
	for _, m := range s.cluster.Masters {
		row := rowOf(m, p.Leads.Name)
		if i := slices.IndexFunc(known, func(x cluster.Member) bool { return x.Name == m.Name }); i >= 0 {
			row.HTTP, row.GRPC, row.Voter = known[i].HTTP, known[i].GRPC, known[i].Voter
			row.Page = scheme(r) + row.HTTP + "/ui/"
		}
		if i := slices.IndexFunc(members, func(x *taskraftv1.Member) bool { return x.GetName() == m.Name }); i >= 0 && row.Answers {
			off := members[i].GetClockOffset().AsDuration()
			row.Clock.Text = fmt.Sprintf("%d ms", off.Milliseconds())
			row.Clock.Bad = row.Clock.Bad || findings.IsClockSkewed(off)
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

// onTheWay are entries that a master lacks because they were written while it was asked.
const onTheWay = 100

// rowOf judges what a master says of itself.
func rowOf(m findings.Master, leader string) masterRow {
	s := m.Status
	row := masterRow{Name: m.Name, Role: s.GetRole(), Leader: m.Name == leader && leader != "", Answers: s != nil, Error: m.Error, Version: s.GetVersion()}
	if s == nil {
		return row
	}
	alarmed := func(name string) bool { return slices.Contains(s.GetAlarms(), name) }
	row.Behind = judged{"up to date", false}
	if m.Lag > onTheWay {
		row.Behind = judged{number(m.Lag) + " entries behind", findings.IsLagging(m.Lag)}
	}
	if total := s.GetDiskTotal(); total > 0 {
		row.Disk = judged{storage(s.GetDiskFree()) + "\u00a0free", alarmed(cluster.AlarmDiskLow)}
		row.DiskUsed = int(100 - 100*s.GetDiskFree()/total)
	}
	if p99 := s.GetFsyncP99().AsDuration(); p99 > 0 {
		row.Write = judged{quantity.FormatApproxDuration(s.GetFsyncP50().AsDuration()) + ", p99 " + quantity.FormatApproxDuration(p99), alarmed(cluster.AlarmSlowDisk)}
	}
	row.Clock.Bad = alarmed(cluster.AlarmClockSkew)
	if t := s.GetStartTime(); t != nil {
		row.Up = coarse(time.Since(t.AsTime()))
	}
	return row
}

// storage is a number of bytes as people say it.
func storage(n uint64) string {
	switch {
	case n >= 1<<40:
		return fmt.Sprintf("%.1f\u00a0TiB", float64(n)/(1<<40))
	case n >= 1<<30:
		return fmt.Sprintf("%.1f\u00a0GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%d\u00a0MiB", n>>20)
}

// counter is a number that says something, with what it says.
type counter struct {
	Name, Means string
	Value       uint64
}

// telling are the counters that tell of something that went wrong or was mended, the worst first. The
// rest is for graphs: /metrics has it.
var telling = []counter{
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

func tellingCounters(all map[string]uint64) []counter {
	var out []counter
	for _, c := range telling {
		if c.Value = all[c.Name]; c.Value > 0 {
			out = append(out, c)
		}
	}
	return out
}
