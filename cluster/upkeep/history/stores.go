package history

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/mirror"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/cluster/store/quota"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/internal/notify"
)

// Config holds the dependencies of Stores. The settings in the first group are documented in
// cluster.Config.
type Config struct {
	ArchiveBytes, OutputBytes, EventBytes int64
	Backups                               chain.Config
	Log                                   *slog.Logger

	Dir     *datadir.Dir
	Disk    *pressure.Disk
	Peers   *peers.Roster
	Applier *apply.Applier
	State   *leader.State
	Leader  *notify.Value[leader.Leader]

	CatchUp   func(context.Context) error
	CaughtUp  func() bool
	WallClock func() time.Time

	LogBytesSince func(index uint64) int64 // returns the size of the Raft log after an index

	FoundDamage func(what string, err error) // logs and counts a corruption

	// Optional hooks with which tests and simulators adjust each store's configuration.
	TuneArchive func(*archive.Config)
	TuneOutput  func(*output.Config)
	TuneEvents  func(*events.Config)
}

// Stores holds this master's archive, stored output and event log.
type Stores struct {
	Config

	// The three stores are nil until Open is called.
	ring    atomic.Pointer[events.Ring]
	archive atomic.Pointer[archive.Archive]
	output  atomic.Pointer[output.Store]

	quota               quota.Budget
	joined              atomic.Bool // this master is not a founding member
	inherited           inheritedHistory
	untilRestored       context.Context // cancelled once the state has been restored from a backup
	cancelUntilRestored context.CancelFunc

	unsavedSnapshots atomic.Int64 // snapshots that did not wait for the stores, since the last successful retry
}

// New returns Stores that are not yet open, because the master may not belong to a cluster yet.
func New(cfg Config) *Stores {
	h := &Stores{Config: cfg}
	h.inherited.restoreLoop, h.quota.Log = backfill.NewLoop(), cfg.Log
	h.untilRestored, h.cancelUntilRestored = context.WithCancel(context.Background())
	return h
}

// Open opens the stores of the master's cluster, and makes the applier write to them. Call it
// before Raft starts.
func (h *Stores) Open(own datadir.State) {
	h.joined.Store(own.Joined)
	h.openRing(own.Owner())
	h.openArchive(own.ClusterID)
	h.openOutput(own.ClusterID)
	h.Applier.SetHistoryStores(h.ring.Load(), h.archive.Load(), h.output.Load())
}

// Close closes the stores that are open.
func (h *Stores) Close() {
	if r := h.ring.Load(); r != nil {
		r.Close()
	}
	if o := h.output.Load(); o != nil {
		o.Close()
	}
	if a := h.archive.Load(); a != nil {
		a.Close()
	}
}

// Restored notifies the stores that the state has been restored from a backup.
func (h *Stores) Restored() { h.cancelUntilRestored() }

// Output returns the output store, or nil before Open.
func (h *Stores) Output() *output.Store { return h.output.Load() }

// Sources returns the open stores, for a backup.
func (h *Stores) Sources() []mirror.Source {
	return []mirror.Source{h.archive.Load(), h.ring.Load(), h.output.Load()}
}
