package membership

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/upkeep/handover"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// Config is what a Keeper needs. cluster.Config explains the settings in the first group.
type Config struct {
	Self                           peers.Peer
	Listed                         []peers.Peer // --peers, by name
	GRPC, HTTP, Version            string
	Join, Admit                    JoinFunc
	AutoJoin, Rejoin               bool
	Heartbeat, RemoveReplacedAfter time.Duration
	Negotiator                     *trust.Negotiator
	Log                            *slog.Logger

	Dir      *datadir.Dir
	Store    *logstore.Store
	Port     *transport.Port
	Peers    *peers.Roster
	Replica  *replica.Replica
	Applier  *apply.Applier
	State    *leader.State
	Leader   *notify.Value[leader.Leader]
	Handover *handover.Transferrer
	Lock     *Lock

	Started       time.Time // of this master
	Propose       func(context.Context, *fsmpb.Command) (fsm.Result, leader.Position, error)
	Fail          func(error)              // stops the master
	AtRisk        func(raft.ServerID) bool // the member may have the only copy of some tasks
	CopiesHistory func() bool              // this master still needs the other masters' history
}

// Manager forms or joins a cluster, and keeps its members, their records and its feature level.
type Manager struct {
	Config
	ctx context.Context // ends when the master begins to stop

	changeMu     chanmutex.Mutex // one change of the members at a time
	recordsStale notify.Wakeup   // member records may be due
	joining      atomic.Bool     // it has begun to ask a cluster to add it
	hasLog       atomic.Bool
}

// New returns the Keeper of a master that runs until ctx ends.
func New(ctx context.Context, cfg Config) *Manager {
	return &Manager{Config: cfg, ctx: ctx, changeMu: chanmutex.New(), recordsStale: notify.NewWakeup()}
}

// Register tells any caller who this master is.
func (mgr *Manager) Register(p *transport.Port) {
	transport.Handle(p, transport.Anyone, peers.MethodIdentify, mgr.handleIdentify)
}

// Run does the background work from the start of Raft until ctx ends.
func (mgr *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { mgr.Lock.run(ctx, mgr.Fail) })
	wg.Go(func() { mgr.recordMembers(ctx) })
	wg.Go(func() { mgr.promoteLoop(ctx) })
	wg.Go(func() { mgr.awaitFirstEntry(ctx) })
	wg.Go(func() { mgr.runAutopilot(ctx) })
	wg.Wait()
}

// Wake reports that the members' records may be out of date. It does not block.
func (mgr *Manager) Wake() { mgr.recordsStale.Notify() }

// HasLog reports whether this master has durably noted that it has a log, so that a loss would be detected.
func (mgr *Manager) HasLog() bool { return mgr.hasLog.Load() }

// Locker returns the lock that holds off all changes of the members.
func (mgr *Manager) Locker() sync.Locker { return mgr.changeMu }
