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

	changing   chanmutex.Mutex // one change of the members at a time
	recordsDue notify.Wakeup   // member records may be due
	joining    atomic.Bool     // it has begun to ask a cluster to add it
	hasLog     atomic.Bool
}

// New returns the Keeper of a master that runs until ctx ends.
func New(ctx context.Context, cfg Config) *Manager {
	return &Manager{Config: cfg, ctx: ctx, changing: chanmutex.New(), recordsDue: notify.NewWakeup()}
}

// Register tells any caller who this master is.
func (k *Manager) Register(p *transport.Port) {
	transport.Handle(p, transport.Anyone, peers.MethodIdentify, k.handleIdentify)
}

// Run does the background work from the start of Raft until ctx ends.
func (k *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { k.Lock.run(ctx, k.Fail) })
	wg.Go(func() { k.recordMembers(ctx) })
	wg.Go(func() { k.promote(ctx) })
	wg.Go(func() { k.awaitFirstEntry(ctx) })
	wg.Go(func() { k.tendMembers(ctx) })
	wg.Wait()
}

// Wake reports that the members' records may be out of date. It does not block.
func (k *Manager) Wake() { k.recordsDue.Notify() }

// HasLog reports whether this master has durably noted that it has a log, so that a loss would be detected.
func (k *Manager) HasLog() bool { return k.hasLog.Load() }

// Locker returns the lock that holds off all changes of the members.
func (k *Manager) Locker() sync.Locker { return k.changing }
