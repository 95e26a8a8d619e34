package handover

import (
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/internal/notify"
)

// Config holds the dependencies of a Transferrer.
type Config struct {
	Name      string        // this master's name
	Heartbeat time.Duration // Raft's heartbeat timeout
	Log       *slog.Logger

	Peers   *peers.Roster
	Replica *replica.Replica
	Applier *apply.Applier
	Leader  *notify.Value[leader.Leader]
	Store   *logstore.Store
	Disk    *pressure.Disk

	SendTimeoutNow func(to raft.Server) error // makes a follower start an election
}

// Transferrer transfers leadership away from this master.
type Transferrer struct {
	Config
	transferring chanmutex.Mutex // serializes handovers
}

// New returns a Transferrer.
func New(cfg Config) *Transferrer {
	return &Transferrer{Config: cfg, transferring: chanmutex.New()}
}

// Locker returns the lock that excludes handovers. Any other caller of Replica.Pause must hold it.
func (t *Transferrer) Locker() sync.Locker { return t.transferring }
