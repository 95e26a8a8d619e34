package metrics

import (
	"context"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// maxStateAge is the greatest age of a state whose metrics are exported. A healthy follower confirms
// its state every 15 s, so it may miss one confirmation.
const maxStateAge = 40 * time.Second

// Node is the part of a master that the metrics are read from. *cluster.Node implements it.
type Node interface {
	Status() cluster.Status
	Position() leader.Position
	StateAge() time.Duration
	Members(context.Context) []cluster.Member
	Read(context.Context, leader.ReadOptions, func(*fsm.Machine)) (leader.Position, error)
	QueueLatencies(func(*leader.QueueLatencies))
	CommitLatencies() leader.Histogram
	EstimateNow() int64
	EventStats() cluster.EventStats
}

// Handler serves /metrics for one node.
func Handler(n Node) http.Handler {
	return promhttp.HandlerFor(Gatherer(n), promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 10 * time.Second})
}

// Gatherer collects the metrics of one node, without Handler's timeout and concurrency limit.
func Gatherer(n Node) prometheus.Gatherer {
	reg := prometheus.NewRegistry()
	reg.MustRegister(&collector{n}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg
}

// collector is the prometheus.Collector for all of Taskraft's own metrics.
type collector struct{ node Node }

// Describe implements prometheus.Collector. It sends nothing, because the set of series depends on
// the state.
func (*collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	s := metricSink{out}
	st := c.node.Status()
	s.buildInfo(st.Version)
	c.collectNode(s, &st)
	collectArchive(s, &st.Archive)
	collectOutput(s, &st.Output)
	s.gauge("backup_age_seconds", "Age of the newest state that can be restored from the backup store; 0 on followers and if no master has a store (node).", st.BackupAge.Seconds())
	s.gauge("backup_full_age_seconds", "Age of the newest full backup in the backup store; 0 on followers and if no master has a store (node).", st.FullBackupAge.Seconds())
	// Export nothing from the replicated state while this master is behind or cut off. An old state
	// would make counters decrease, and would trigger alerts about tasks that finished long ago.
	if c.node.StateAge() < maxStateAge {
		c.collectState(s)
	}
	c.collectQueueLatencies(s)
}

// metricSink creates metrics and sends them to a scrape.
type metricSink struct{ out chan<- prometheus.Metric }

func newDesc(name, help string, labels []string) *prometheus.Desc {
	return prometheus.NewDesc("taskraft_"+name, help, labels, nil)
}

// splitLabels splits a list of alternating label names and values.
func splitLabels(labels []string) (names, values []string) {
	for i := 0; i+1 < len(labels); i += 2 {
		names, values = append(names, labels[i]), append(values, labels[i+1])
	}
	return names, values
}

func (s metricSink) gauge(name, help string, v float64, labels ...string) {
	names, values := splitLabels(labels)
	s.out <- prometheus.MustNewConstMetric(newDesc(name, help, names), prometheus.GaugeValue, v, values...)
}

func (s metricSink) counter(name, help string, v float64, labels ...string) {
	names, values := splitLabels(labels)
	s.out <- prometheus.MustNewConstMetric(newDesc(name, help, names), prometheus.CounterValue, v, values...)
}

func (s metricSink) buildInfo(version string) {
	s.gauge("build_info", "Always 1; the labels identify the build (node).", 1, "version", version, "goversion", runtime.Version())
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// collectNode collects the metrics of the node itself: Raft, its disk, alarms, counters, events and
// members.
func (c *collector) collectNode(s metricSink, st *cluster.Status) {
	for _, role := range []string{"leader", "follower", "candidate", "isolated", "forming"} {
		s.gauge("raft_role", "1 for this master's current Raft role, 0 for the other roles (node).", boolToFloat(st.Role == role), "role", role)
	}
	s.gauge("raft_serving", "1 if this master is the leader and has applied the first entry of its term (node).", boolToFloat(st.Serving))
	s.gauge("raft_term", "Current Raft term (node).", float64(st.Term))
	s.gauge("raft_commit_index", "Index of the last log entry known to be committed (node).", float64(st.Commit))
	s.gauge("raft_applied_index", "Index of the last log entry that this master has applied (node).", float64(st.Applied))
	s.gauge("raft_last_index", "Index of the last entry in this master's log (node).", float64(st.Last))
	s.gauge("raft_snapshot_index", "Index of the last log entry included in a snapshot (node).", float64(st.Snap))
	s.gauge("raft_leader_age_seconds", "Time since this master last heard from the leader; 0 on the leader (node).", c.node.Position().Age.Seconds())
	s.gauge("log_fsync_seconds", "Latency percentiles of the last 1,024 durable log writes (node).", st.FsyncP50.Seconds(), "percentile", "50")
	s.gauge("log_fsync_seconds", "Latency percentiles of the last 1,024 durable log writes (node).", st.FsyncP99.Seconds(), "percentile", "99")
	s.gauge("start_time_seconds", "Start time of this master, as a Unix timestamp (node).", float64(st.Started.UnixNano())/1e9)
	for _, a := range cluster.AllAlarms() {
		s.gauge("alarm", "1 while the alarm is active (node).", boolToFloat(slices.Contains(st.Alarms, a)), "alarm", strings.ToLower(a))
	}
	for _, w := range cluster.AllWarnings() {
		s.gauge("warning", "1 while the disk or the memory is filling, and submits are still accepted (node).", boolToFloat(slices.Contains(st.Warnings, w)), "warning", strings.ToLower(w))
	}
	s.gauge("disk_free_bytes", "Free space on the data directory's file system (node).", float64(st.DiskFree))
	s.gauge("feature_level", "The cluster's feature level, which taskraft cluster finalize raises (node).", float64(st.Level))
	for name, n := range st.Counters {
		if name == cluster.CounterCommits || name == cluster.CounterCommitTime {
			continue // both counters are part of the histogram commit_seconds
		}
		s.counter(name+"_total", counterHelp[name]+" (node).", float64(n))
	}
	c.collectEvents(s)
	c.collectMembers(s, st.Serving)
	s.histogram("commit_seconds", "Time from proposing a log entry to applying it (leader).", c.node.CommitLatencies())
}

// collectEvents collects the metrics of this master's event log.
func (c *collector) collectEvents(s metricSink) {
	st := c.node.EventStats()
	s.gauge("event_oldest_index", "Index of the oldest log entry whose events this master retains (node).", float64(st.Oldest))
	s.gauge("event_newest_index", "Index of the newest log entry whose events this master has (node).", float64(st.Last))
	s.gauge("event_memory_bytes", "Size of the events held in memory (node).", float64(st.MemoryBytes))
	s.gauge("event_segment_bytes", "Size of the event segment files on disk (node).", float64(st.SegmentBytes))
	s.gauge("event_watchers", "Number of open event streams (node).", float64(st.Streams))
}

// collectMembers collects this master's view of the members.
func (c *collector) collectMembers(s metricSink, isLeader bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, m := range c.node.Members(ctx) {
		s.gauge("peer_reachable", "1 if this master can reach the member's Raft address (node).", boolToFloat(m.Reachable), "member", m.Name)
		if !isLeader {
			continue
		}
		s.gauge("member_reachable", "1 if the leader can reach the member (leader).", boolToFloat(m.Reachable), "member", m.Name)
		s.gauge("member_applied_index", "Index of the last log entry that the member has applied, as known to the leader (leader).", float64(m.AppliedIndex), "member", m.Name)
		s.gauge("member_clock_offset_seconds", "The member's clock minus the leader's clock (leader).", m.ClockOffset.Seconds(), "member", m.Name)
	}
}
