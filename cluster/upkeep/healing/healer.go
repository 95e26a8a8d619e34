package healing

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

// The methods that masters call on each other.
const (
	methodExport     = "export"
	methodExportRead = "export-read"
	methodAppendNoop = "nudge"
)

// Config holds the dependencies of a Healer. The settings in the first group are documented in
// cluster.Config.
type Config struct {
	Name          string
	ScrubRate     int64
	ScrubInterval time.Duration
	Log           *slog.Logger

	Dir       *datadir.Dir
	Store     *logstore.Store
	Disk      *pressure.Disk
	Peers     *peers.Roster
	Replica   *replica.Replica
	Applier   *apply.Applier
	State     *leader.State
	Engine    *leader.Engine
	Leader    *notify.Value[leader.Leader]
	Snapshots func() *snapshots.Taker // returns nil until Raft has started

	Propose   func(context.Context, *fsmpb.Command) (fsm.Result, leader.Position, error)
	CaughtUp  func() bool
	CheckData func([]*raft.SnapshotMeta) error // rejects data that is an old copy
}

// Healer detects and repairs corruption in this master's files, and supplies other masters with
// intact copies.
type Healer struct {
	Config
	ctx      context.Context // cancelled when the master starts to shut down
	scrubber scrubber
	exports  exportServer
}

// New returns a Healer. ctx must be cancelled when the master starts to shut down. New logs and
// counts the repairs that were made when the data directory was opened.
func New(ctx context.Context, cfg Config) *Healer {
	h := &Healer{Config: cfg, ctx: ctx, scrubber: scrubber{urgentScrubRequested: notify.NewWakeup()}, exports: exportServer{jobs: make(chan *exportJob)}}
	for _, damage := range h.Dir.Repaired() {
		h.recordDamage("identity", damage)
		h.recordRepair(ctx, "identity", nil)
	}
	return h
}

// Register installs the handlers for calls from other masters.
func (h *Healer) Register(p *transport.Port) {
	transport.Handle(p, transport.Members, methodExport, h.handleExport)
	transport.Handle(p, transport.Members, methodExportRead, h.handleExportRead)
	transport.Handle(p, transport.Members, methodAppendNoop, h.handleAppendNoop)
}

// Run scrubs, repairs and serves exports until ctx is done. Call it once Raft has started.
func (h *Healer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.runScrubber(ctx) })
	wg.Go(func() { h.serveExports(ctx) })
	wg.Wait()
}

// ScrubDue returns the wakeup that starts an urgent scrub.
func (h *Healer) ScrubDue() notify.Wakeup { return h.scrubber.urgentScrubRequested }

// Stats counts the scrubber's work since the master started.
type Stats struct {
	Scrubs, Bytes, Found, Repaired uint64
	Damaged                        bool // some corruption has not been repaired yet
}

// Stats returns the current counts.
func (h *Healer) Stats() Stats {
	s := &h.scrubber
	return Stats{Scrubs: s.passes.Load(), Bytes: s.bytes.Load(), Found: s.found.Load(), Repaired: s.repaired.Load(), Damaged: s.hasUnrepairedDamage.Load()}
}
