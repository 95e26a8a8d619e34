package divergence

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/internal/notify"
)

// The calls between masters.
const (
	methodHash     = "state-hash"
	methodDiverged = "diverged"
	methodAtRisk   = "at-risk"
	methodHistory  = "history"
	methodCompare  = "compare-history"
)

// Config is what a Checker needs. cluster.Config explains the settings in the first group.
type Config struct {
	Self                   peers.Peer
	Listed                 []peers.Peer // --peers
	Bind, DataDir, Version string
	Log                    *slog.Logger

	Dir     *datadir.Dir
	Store   *logstore.Store
	Peers   *peers.Roster
	Applier *apply.Applier
	State   *leader.State
	Leader  *notify.Value[leader.Leader]

	FormedBefore bool // this start found the data of a cluster
	DiskHangs    func() bool
	Fail         func(*fault.Error) // stops the master
}

// Checker compares this master's state and committed entries with the other masters'.
type Checker struct {
	Config
	ctx context.Context // ends when the master begins to stop

	compareRequested notify.Wakeup // committed entries may differ from the others'
	undecided        atomic.Bool
	aheadOfLeader    atomic.Bool                  // a leader lacks entries that this table has applied; see Contradicts
	stopping         atomic.Bool                  // it stops permanently, and keeps its data
	snapshotAtStart  atomic.Pointer[peers.LogEnd] // the end of the newest snapshot that this start found
	stoppedMembers   sync.Map                     // raft.ServerID → atRiskRange: members that have stopped permanently
}

// New returns the Checker of a master that runs until ctx ends.
func New(ctx context.Context, cfg Config) *Checker {
	return &Checker{Config: cfg, ctx: ctx, compareRequested: notify.NewWakeup()}
}

// Register answers the other masters.
func (c *Checker) Register(p *transport.Port) {
	transport.Handle(p, transport.Members, methodHash, c.handleHash)
	transport.Handle(p, transport.Members, methodDiverged, c.handleDiverged)
	transport.Handle(p, transport.Members, methodAtRisk, c.handleAtRisk)
	transport.Handle(p, transport.Members, methodHistory, c.handleLogQuery)
	transport.Handle(p, transport.Members, methodCompare, c.handleCompare)
}

// Run compares from the start of Raft until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.compareHashesLoop(ctx) })
	wg.Go(func() { c.persistCommittedLoop(ctx) })
	wg.Go(func() { c.compareLogsLoop(ctx) })
	wg.Wait()
}

// Undecided reports whether this master leads, and the tables differ without a majority.
func (c *Checker) Undecided() bool { return c.undecided.Load() }

// Diverged reports whether masters differ, and no majority has decided between them.
func (c *Checker) Diverged() bool { return c.hashesUndecided() || c.aheadOfLeader.Load() }

// AtRisk reports whether a member has stopped permanently, and may have the only copy of some tasks.
func (c *Checker) AtRisk(id raft.ServerID) bool {
	_, ok := c.stoppedMembers.Load(id)
	return ok
}
