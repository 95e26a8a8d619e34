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

// Config is what a Mover needs.
type Config struct {
	Name      string        // of this master
	Heartbeat time.Duration // Raft's timeout
	Log       *slog.Logger

	Peers   *peers.Roster
	Replica *replica.Replica
	Applier *apply.Applier
	Leader  *notify.Value[leader.Leader]
	Store   *logstore.Store
	Disk    *pressure.Disk

	SendTimeoutNow func(to raft.Server) error // makes a follower stand for election
}

// Transferrer moves leadership away from this master.
type Transferrer struct {
	Config
	transferring chanmutex.Mutex // one hand-over at a time
}

// New returns a Mover.
func New(cfg Config) *Transferrer {
	return &Transferrer{Config: cfg, transferring: chanmutex.New()}
}

// Locker returns the lock that holds off hand-overs, for another caller of Replica.Pause.
func (t *Transferrer) Locker() sync.Locker { return t.transferring }
