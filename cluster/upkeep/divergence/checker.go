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

// The methods that masters call on each other.
const (
	methodHash     = "state-hash"
	methodDiverged = "diverged"
	methodAtRisk   = "at-risk"
	methodHistory  = "history"
	methodCompare  = "compare-history"
)

// Config holds the dependencies of a Checker. The settings in the first group are documented in
// cluster.Config.
type Config struct {
	Self                   peers.Peer
	Listed                 []peers.Peer // the --peers flag
	Bind, DataDir, Version string
	Log                    *slog.Logger

	Dir     *datadir.Dir
	Store   *logstore.Store
	Peers   *peers.Roster
	Applier *apply.Applier
	State   *leader.State
	Leader  *notify.Value[leader.Leader]

	FormedBefore bool // the data directory already belonged to a cluster at startup
	DiskHangs    func() bool
	Fail         func(*fault.Error) // stops the master
}

// Checker compares this master's state and committed entries with the other masters'.
type Checker struct {
	Config
	ctx context.Context // cancelled when the master starts to shut down

	compareRequested   notify.Wakeup // signals that the committed entries may differ from the other masters'
	hashesLackMajority atomic.Bool
	aheadOfLeader      atomic.Bool                  // this master has applied entries that the leader does not have; see Contradicts
	stopping           atomic.Bool                  // this master is stopping permanently
	startupSnapshotEnd atomic.Pointer[peers.LogEnd] // the last entry of the newest snapshot found at startup
	stoppedMembers     sync.Map                     // maps the raft.ServerID of each permanently stopped member to its atRiskRange
}

// New returns a Checker. ctx must be cancelled when the master starts to shut down.
func New(ctx context.Context, cfg Config) *Checker {
	return &Checker{Config: cfg, ctx: ctx, compareRequested: notify.NewWakeup()}
}

// Register installs the handlers for calls from other masters.
func (c *Checker) Register(p *transport.Port) {
	transport.Handle(p, transport.Members, methodHash, c.handleHash)
	transport.Handle(p, transport.Members, methodDiverged, c.handleDiverged)
	transport.Handle(p, transport.Members, methodAtRisk, c.handleAtRisk)
	transport.Handle(p, transport.Members, methodHistory, c.handleLogQuery)
	transport.Handle(p, transport.Members, methodCompare, c.handleCompare)
}

// Run runs the background checks until ctx is done. Call it once Raft has started.
func (c *Checker) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.compareHashesLoop(ctx) })
	wg.Go(func() { c.persistCommittedLoop(ctx) })
	wg.Go(func() { c.compareLogsLoop(ctx) })
	wg.Wait()
}

// Undecided reports whether this master is the leader, and has found differing state hashes of
// which none has a majority.
func (c *Checker) Undecided() bool { return c.hashesLackMajority.Load() }

// Diverged reports whether masters differ, and no majority has decided between them.
func (c *Checker) Diverged() bool { return c.hashesUndecided() || c.aheadOfLeader.Load() }

// AtRisk reports whether a member has stopped permanently, and may have the only copy of some tasks.
func (c *Checker) AtRisk(id raft.ServerID) bool {
	_, ok := c.stoppedMembers.Load(id)
	return ok
}
