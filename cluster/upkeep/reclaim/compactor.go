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

// Config is what a Compactor needs.
type Config struct {
	TailBytes int64 // of the log that stay behind a snapshot
	Log       *slog.Logger

	Dir       *datadir.Dir
	Store     *logstore.Store
	Spills    *spill.Store
	Disk      *pressure.Disk
	Replica   *replica.Replica
	Applier   *apply.Applier
	State     *leader.State
	Snapshots func() *snapshots.Taker // returns nil before Raft runs

	CatchUp      func(context.Context) error
	ApplyBeyond  func(ctx context.Context, index uint64) error // has a later entry written and applied
	RemoveAsides func()                                        // deletes damaged data that is no longer needed
}

// Compactor frees the disk space of tasks that are gone.
type Compactor struct {
	Config
	compacting atomic.Bool
}

// New returns a Compactor.
func New(cfg Config) *Compactor { return &Compactor{Config: cfg} }
