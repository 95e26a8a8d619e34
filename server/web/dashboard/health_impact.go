package dashboard

import (
	"net/url"

	"github.com/taskraft/taskraft/internal/explain/healthcheck"
)

// findingImpact explains what a health finding means for tasks, and links to the page where a user
// can act on it.
type findingImpact struct {
	rank                           int // lower is more severe
	explanation, linkURL, linkText string
}

// The ranks of findings, the most severe first.
const (
	// rankOutage means that no task makes progress.
	rankOutage = iota
	// rankPartialOutage means that new tasks are rejected, or that tasks may be lost.
	rankPartialOutage
	// rankNoRedundancy means that one more fault may cause an outage.
	rankNoRedundancy
	// rankDegraded means that tasks still run, but some part of the cluster does not work properly.
	rankDegraded
	// rankTasksWaiting means that tasks are waiting for a suitable worker, or for the end of a hold.
	rankTasksWaiting
	// rankInformational means that everything works, and the finding is only a note.
	rankInformational
)

const (
	clusterPath, clusterLinkText = "ui/cluster", "View masters"
	queuesPath, queuesLinkText   = "ui/queues", "View queues"
)

var impactByCheck = map[string]findingImpact{
	"quorum":                {rankNoRedundancy, "The cluster is still working. If it loses its quorum, it will accept nothing.", clusterPath, clusterLinkText},
	"reachable":             {rankNoRedundancy, "It does not help to form a quorum.", clusterPath, clusterLinkText},
	"replication":           {rankNoRedundancy, "It does not help to form a quorum.", clusterPath, clusterLinkText},
	"network":               {rankNoRedundancy, "If another master fails, the rest may be unable to elect a leader.", clusterPath, clusterLinkText},
	"identity":              {rankPartialOutage, "These masters do not share their tasks.", clusterPath, clusterLinkText},
	"formed":                {rankNoRedundancy, "It serves no requests and does not help to form a quorum.", clusterPath, clusterLinkText},
	"lag":                   {rankDegraded, "Its dashboard shows stale data, and it could not take over as leader immediately.", clusterPath, clusterLinkText},
	"isolated":              {rankNoRedundancy, "It does not participate until its disk responds.", clusterPath, clusterLinkText},
	"disk_space":            {rankPartialOutage, "Existing tasks still run and finish, but new tasks are rejected.", clusterPath, clusterLinkText},
	"disk_speed":            {rankInformational, "Every write waits for the disks of a quorum. A slow disk can cause unnecessary elections.", clusterPath, clusterLinkText},
	"memory":                {rankPartialOutage, "Existing tasks still run and finish, but new tasks are rejected.", queuesPath, queuesLinkText},
	"disk_filling":          {rankDegraded, "Tasks are still accepted.", clusterPath, clusterLinkText},
	"memory_filling":        {rankDegraded, "Tasks are still accepted.", queuesPath, queuesLinkText},
	"idempotency_keys":      {rankDegraded, "A shorter window also frees the keys that are already stored.", queuesPath, queuesLinkText},
	"blobs":                 {rankDegraded, "These queues run slowly until there is room for large values again.", queuesPath, queuesLinkText},
	"clock":                 {rankDegraded, "Timeouts and schedules follow the median of the masters' clocks, so they are not affected yet.", clusterPath, clusterLinkText},
	"time":                  {rankDegraded, "Delayed tasks and schedules start at the wrong time.", clusterPath, clusterLinkText},
	"damage":                {rankNoRedundancy, "The master exits if it needs the damaged data before it is repaired.", clusterPath, clusterLinkText},
	"tables":                {rankPartialOutage, "One master's state is corrupt, and there is no majority to decide which.", clusterPath, clusterLinkText},
	"tasks":                 {rankPartialOutage, "Acknowledged tasks may be missing.", clusterPath, clusterLinkText},
	"issuer_key":            {rankDegraded, "Workloads cannot authenticate if their provider has rotated its signing key. The JWTs can also be forged.", clusterPath, clusterLinkText},
	"issuer":                {rankDegraded, "Sign-ins and JWTs fail if the provider has a new key, and a key that it has withdrawn is still accepted.", clusterPath, clusterLinkText},
	"certificate":           {rankDegraded, "Browsers may show a certificate warning. Workers and clients are not affected.", clusterPath, clusterLinkText},
	"restore":               {rankOutage, "No task is accepted or started before the restore.", clusterPath, clusterLinkText},
	"archive":               {rankDegraded, "Tasks still run. Searches on that master may miss archived tasks.", clusterPath, clusterLinkText},
	"backup":                {rankNoRedundancy, "Tasks still run. If all masters were lost, a restore would lack the recent changes.", clusterPath, clusterLinkText},
	"history_copy":          {rankNoRedundancy, "Tasks still run. Replacing the other masters now would lose history.", clusterPath, clusterLinkText},
	"history_space":         {rankNoRedundancy, "Tasks still run. If the disk keeps filling, that master loses history and then rejects submits.", clusterPath, clusterLinkText},
	"history_unsaved":       {rankNoRedundancy, "Tasks still run. If that master stops now, it loses history that the others may lack too.", clusterPath, clusterLinkText},
	"archive_reach":         {rankInformational, "Older tasks or their large values are gone, unless another master has them.", clusterPath, clusterLinkText},
	"history_lost":          {rankInformational, "Old tasks and their output may be gone, unless another master has them.", clusterPath, clusterLinkText},
	"settings":              {rankInformational, "The cluster behaves differently, depending on which master leads.", clusterPath, clusterLinkText},
	"alarm":                 {rankDegraded, "That master runs a newer version.", clusterPath, clusterLinkText},
	"membership":            {rankNoRedundancy, "It does not count towards the quorum yet.", clusterPath, clusterLinkText},
	"versions":              {rankInformational, "The cluster works normally. New features may be unavailable until all masters are upgraded.", clusterPath, clusterLinkText},
	"level":                 {rankInformational, "New features are unavailable until the upgrade is finalized. After that, you cannot roll back.", clusterPath, clusterLinkText},
	"security":              {rankDegraded, "Plaintext clients bypass authentication until the cluster requires TLS.", clusterPath, clusterLinkText},
	"handshake":             {rankInformational, "If the peer is your proxy, its clients get errors such as 502. A port scanner can cause this too.", clusterPath, clusterLinkText},
	"workers":               {rankDegraded, "The worker gets no tasks meanwhile.", workersPath, "View worker"},
	healthcheck.StuckSlots:  {rankDegraded, "Those slots cannot run other tasks.", workersPath, "View worker"},
	healthcheck.StuckWorker: {rankDegraded, "Its tasks wait for other workers.", workersPath, "View worker"},
}

// workersPath is the link of the findings about a worker. lookupImpact appends the worker's id.
const workersPath = "ui/workers/"

func lookupImpact(f healthcheck.Finding) findingImpact {
	switch {
	case f.Check == "quorum" && f.Who == "":
		return findingImpact{rankOutage, "No task is accepted, started or completed until a quorum is running. Acknowledged tasks are safe and will resume then.", clusterPath, clusterLinkText}
	case f.Check == "queues":
		return findingImpact{rankTasksWaiting, "These tasks wait until a suitable worker connects.", "ui/queues/" + url.PathEscape(f.Queue), "View queue"}
	case f.Check == healthcheck.LongHolds:
		return findingImpact{rankTasksWaiting, "Its other tasks wait during each hold.", "ui/queues/" + url.PathEscape(f.Queue), "View queue"}
	}
	m := impactByCheck[f.Check]
	if m.linkURL == workersPath {
		m.linkURL += url.PathEscape(f.Who)
	}
	return m
}

// adviceByCheck replaces advice that recommends a command for which the dashboard has a button.
var adviceByCheck = map[string]string{
	healthcheck.LongHolds: "To end the hold, resume the queue on its page. Cancel the task if it is always the cause.",
}

// plainWording restates a finding for readers who do not know Raft.
type plainWording struct {
	fact  string // replaces the finding's text; "" keeps that text
	means string // replaces the explanation of its impact
}

const lessRedundancyText = "Tasks still run, but the cluster survives fewer failures."

// plainWordingByCheck has the checks whose text, explanation or advice mentions internals.
var plainWordingByCheck = map[string]plainWording{
	"quorum":      {"", "Tasks still run. They stop if half of the masters or more are down."},
	"reachable":   {"", "The cluster works only while more than half of its masters do."},
	"replication": {"is not receiving the cluster's changes", lessRedundancyText},
	"network":     {"", lessRedundancyText},
	"formed":      {"", "It serves no requests yet."},
	"membership":  {"", "The cluster cannot rely on it yet if another master fails."},
	"lag":         {"is behind the other masters", "Tasks still run. That master's dashboard shows old data."},
	"disk_speed":  {"has a slow disk", "Submitting and completing tasks may be slower."},
	"tables":      {"has data that differs from another master's", "The data of one master is corrupt. An operator must find out which."},
	"level":       {"an upgrade is not finalized", "Tasks run normally. New features are unavailable until it is finalized."},
}

// lookupPlainWording returns the plain wording of a finding, if it needs one.
func lookupPlainWording(f healthcheck.Finding) (plainWording, bool) {
	if f.Check == "quorum" && f.Who == "" {
		return plainWording{"the cluster is unavailable", "No task is accepted, started or completed until more than half of the masters work together. Acknowledged tasks are safe and will resume then."}, true
	}
	plain, ok := plainWordingByCheck[f.Check]
	return plain, ok
}
