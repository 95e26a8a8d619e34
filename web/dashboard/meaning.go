package dashboard

import (
	"net/url"

	"github.com/taskraft/taskraft/internal/explain/findings"
)

// meaning is what a finding means for the tasks, and where one can act.
type meaning struct {
	rank          int // the worst have the lowest
	means, to, at string
}

// The ranks.
const (
	stopsAll  = iota // nothing goes on
	stopsSome        // new tasks are refused, or some may be lost
	spareGone        // another fault may stop all
	partial          // something does not work as it should
	waits            // tasks wait for somebody
	fine             // everything works
)

const (
	clusterPath, clusterName = "ui/cluster", "View masters"
	queuesPath, queuesName   = "ui/queues", "View queues"
)

var meanings = map[string]meaning{
	"quorum":           {spareGone, "The cluster is still working. If it loses its quorum, it will accept nothing.", clusterPath, clusterName},
	"reachable":        {spareGone, "It does not help to form a quorum.", clusterPath, clusterName},
	"replication":      {spareGone, "It does not help to form a quorum.", clusterPath, clusterName},
	"network":          {spareGone, "If another master fails, the rest may be unable to elect a leader.", clusterPath, clusterName},
	"identity":         {stopsSome, "These masters do not share their tasks.", clusterPath, clusterName},
	"formed":           {spareGone, "It serves no requests and does not help to form a quorum.", clusterPath, clusterName},
	"lag":              {partial, "Its dashboard shows stale data, and it could not take over as leader immediately.", clusterPath, clusterName},
	"isolated":         {spareGone, "It does not participate until its disk responds.", clusterPath, clusterName},
	"disk_space":       {stopsSome, "Existing tasks still run and finish, but new tasks are rejected.", clusterPath, clusterName},
	"disk_speed":       {fine, "Every write waits for the disks of a quorum. A slow disk can cause unnecessary elections.", clusterPath, clusterName},
	"memory":           {stopsSome, "Existing tasks still run and finish, but new tasks are rejected.", queuesPath, queuesName},
	"disk_filling":     {partial, "Tasks are still accepted.", clusterPath, clusterName},
	"memory_filling":   {partial, "Tasks are still accepted.", queuesPath, queuesName},
	"idempotency_keys": {partial, "A shorter window also frees the keys that are already stored.", queuesPath, queuesName},
	"blobs":            {partial, "These tasks keep their slots until there is room or they time out.", queuesPath, queuesName},
	"clock":            {partial, "Timeouts and schedules follow the median of the masters' clocks, so they are not affected yet.", clusterPath, clusterName},
	"time":             {partial, "Delayed tasks and schedules start at the wrong time.", clusterPath, clusterName},
	"damage":           {spareGone, "The master exits if it needs the damaged data before it is repaired.", clusterPath, clusterName},
	"tables":           {stopsSome, "One master's state is corrupt, and there is no majority to decide which.", clusterPath, clusterName},
	"tasks":            {stopsSome, "Acknowledged tasks may be missing.", clusterPath, clusterName},
	"issuer_key":       {partial, "Workloads cannot authenticate if their provider has rotated its signing key. The JWTs can also be forged.", clusterPath, clusterName},
	"issuer":           {partial, "Sign-ins and JWTs fail if the provider has a new key, and a key that it has withdrawn is still accepted.", clusterPath, clusterName},
	"certificate":      {partial, "Browsers may show a certificate warning. Workers and clients are not affected.", clusterPath, clusterName},
	"restore":          {stopsAll, "No task is accepted or started before the restore.", clusterPath, clusterName},
	"archive":          {partial, "Tasks still run. Searches on that master may miss archived tasks.", clusterPath, clusterName},
	"backup":           {spareGone, "Tasks still run. If all masters were lost, a restore would lack the recent changes.", clusterPath, clusterName},
	"history_copy":     {spareGone, "Tasks still run. Replacing the other masters now would lose history.", clusterPath, clusterName},
	"history_space":    {spareGone, "Tasks still run. If the disk keeps filling, that master loses history and then rejects submits.", clusterPath, clusterName},
	"history_unsaved":  {spareGone, "Tasks still run. If that master stops now, it loses history that the others may lack too.", clusterPath, clusterName},
	"archive_reach":    {fine, "Older tasks or their large values are gone, unless another master has them.", clusterPath, clusterName},
	"history_lost":     {fine, "Old tasks and their output may be gone, unless another master has them.", clusterPath, clusterName},
	"settings":         {fine, "The cluster behaves differently, depending on which master leads.", clusterPath, clusterName},
	"alarm":            {partial, "That master runs a newer version.", clusterPath, clusterName},
	"membership":       {spareGone, "It does not count towards the quorum yet.", clusterPath, clusterName},
	"versions":         {fine, "The cluster works normally. New features may be unavailable until all masters are upgraded.", clusterPath, clusterName},
	"level":            {fine, "New features are unavailable until you finalize the upgrade. After that, you cannot roll back.", clusterPath, clusterName},
	"security":         {partial, "Plaintext clients bypass authentication until the cluster requires TLS.", clusterPath, clusterName},
	"workers":          {partial, "The worker is disconnected from the leader.", "ui/workers/", "View worker"}, // and its id
}

func meaningOf(f findings.Finding) meaning {
	switch {
	case f.Check == "quorum" && f.Who == "":
		return meaning{stopsAll, "No task is accepted, started or completed until a quorum is running. Acknowledged tasks are safe and will resume then.", clusterPath, clusterName}
	case f.Check == "queues":
		return meaning{waits, "These tasks wait until a suitable worker connects.", "ui/queues/" + url.PathEscape(f.Queue), "View queue"}
	}
	m := meanings[f.Check]
	if f.Check == "workers" {
		m.to += url.PathEscape(f.Who)
	}
	return m
}
