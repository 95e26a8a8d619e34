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

// Config holds the dependencies of a Coordinator. The settings in the first group are documented in
// cluster.Config.
type Config struct {
	Self                           peers.Peer
	Listed                         []peers.Peer // the --peers flag, sorted by name
	GRPC, HTTP, Version            string
	Join, Admit                    JoinFunc
	AutoJoin, Rejoin               bool
	Heartbeat, RemoveReplacedAfter time.Duration
	FinalizeAfter                  time.Duration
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

	Started time.Time // when this master started
	Propose func(context.Context, *fsmpb.Command) (fsm.Result, leader.Position, error)
	Fail    func(error)              // stops the master
	AtRisk  func(raft.ServerID) bool // the member may have the only copy of some tasks
	// CopiesHistory reports whether this master is still copying archived tasks, output or events
	// from the other masters.
	CopiesHistory func() bool
}

// Coordinator forms or joins a cluster, and manages its members, their records in the state, and its
// feature level.
type Coordinator struct {
	Config
	ctx context.Context // cancelled when the master starts to shut down

	changeMu     chanmutex.Mutex // serializes membership changes
	recordsStale notify.Wakeup   // signals that the member records may be out of date
	joining      atomic.Bool     // this master has started to ask a cluster to add it
	hasLog       atomic.Bool

	upgradeMu sync.Mutex                      // serializes changes of upgrade
	upgrade   atomic.Pointer[datadir.Upgrade] // as on disk; never nil
}

// New returns a Coordinator. ctx must be cancelled when the master starts to shut down.
func New(ctx context.Context, cfg Config) *Coordinator {
	mgr := &Coordinator{Config: cfg, ctx: ctx, changeMu: chanmutex.New(), recordsStale: notify.NewWakeup()}
	mgr.loadUpgrade()
	return mgr
}

// Register installs the handler that returns this master's identity to any caller.
func (mgr *Coordinator) Register(p *transport.Port) {
	transport.Handle(p, transport.Anyone, peers.MethodIdentify, mgr.handleIdentify)
}

// Run runs the background work until ctx is done. Call it once Raft has started.
func (mgr *Coordinator) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { mgr.Lock.run(ctx, mgr.Fail) })
	wg.Go(func() { mgr.recordMembers(ctx) })
	wg.Go(func() { mgr.promoteLoop(ctx) })
	wg.Go(func() { mgr.awaitFirstEntry(ctx) })
	wg.Go(func() { mgr.runAutopilot(ctx) })
	wg.Wait()
}

// Wake signals that the member records may be out of date. It does not block.
func (mgr *Coordinator) Wake() { mgr.recordsStale.Notify() }

// HasLog reports whether this master has durably recorded that it has a log, so that its loss would
// be detected.
func (mgr *Coordinator) HasLog() bool { return mgr.hasLog.Load() }

// Locker returns the lock that excludes all membership changes.
func (mgr *Coordinator) Locker() sync.Locker { return mgr.changeMu }
