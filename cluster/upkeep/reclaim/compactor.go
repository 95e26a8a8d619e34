package reclaim

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
)

// Config holds the dependencies of a Compactor.
type Config struct {
	TailBytes int64 // size of the log's tail that is kept even though a snapshot covers it
	Log       *slog.Logger

	Dir       *datadir.Dir
	Store     *logstore.Store
	Spills    *spill.Store
	Disk      *pressure.Disk
	Replica   *replica.Replica
	Applier   *apply.Applier
	State     *leader.State
	Snapshots func() *snapshots.Taker // returns nil until Raft has started

	CatchUp func(context.Context) error
	// ApplyBeyond waits until an entry after index has been applied, and has one written if
	// necessary.
	ApplyBeyond  func(ctx context.Context, index uint64) error
	RemoveAsides func() // deletes damaged data that is no longer needed
}

// Compactor frees the disk space of tasks that have been removed from the state.
type Compactor struct {
	Config
	compacting atomic.Bool
}

// New returns a Compactor.
func New(cfg Config) *Compactor { return &Compactor{Config: cfg} }
