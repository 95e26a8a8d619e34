package cluster

import (
	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
)

// The types of subsystems that appear in the API of a Node. Callers need not import the subsystems, which expose Raft.
type (
	// Peer is an entry of --peers.
	Peer = peers.Peer
	// Member is what a node knows of a master.
	Member = membership.Member
	// Joiner is a master that asks to become a member.
	Joiner = membership.Joiner
	// Admission answers a Joiner.
	Admission = membership.Admission
	// RestoreID identifies a restore with its retries.
	RestoreID = apply.RestoreID
	// RestoreOptions say what a restore takes from a backup.
	RestoreOptions = restore.Options
	// EventsFrom is a position in the event log.
	EventsFrom = history.EventsStart
	// Feed is a client's stream of events.
	Feed = history.Feed
	// HistoryCopy is a master's progress in copying the history.
	HistoryCopy = history.CopyProgress
	// ArchiveStats describes the archive.
	ArchiveStats = archive.Stats
	// OutputStats describes the stored output.
	OutputStats = output.Stats
	// EventStats describes the event log.
	EventStats = events.Stats
	// AttemptStats counts finished attempts for the charts.
	AttemptStats = apply.AttemptStats
	// Failure is a failed attempt among them.
	Failure = apply.Failure
)

// RunBuckets is the length of the histogram in Endings.
const RunBuckets = apply.RunBuckets
