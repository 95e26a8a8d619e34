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

// The calls between masters.
const (
	methodExport     = "export"
	methodExportRead = "export-read"
	methodNudge      = "nudge"
)

// Config is what a Healer needs. cluster.Config explains the settings in the first group.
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
	Snapshots func() *snapshots.Taker // returns nil before Raft runs

	Propose   func(context.Context, *fsmpb.Command) (fsm.Result, leader.Position, error)
	CaughtUp  func() bool
	CheckData func([]*raft.SnapshotMeta) error // rejects data that is an old copy
}

// Healer finds and repairs damage in this master's files, and supplies other masters with intact copies.
type Healer struct {
	Config
	ctx      context.Context // ends when the master begins to stop
	scrubber scrubber
	exports  exportServer
}

// New returns the Healer of a master that runs until ctx ends. It reports the repairs that were made when the
// data directory was opened.
func New(ctx context.Context, cfg Config) *Healer {
	h := &Healer{Config: cfg, ctx: ctx, scrubber: scrubber{due: notify.NewWakeup()}, exports: exportServer{jobs: make(chan *exportJob)}}
	for _, damage := range h.Dir.Repaired() {
		h.recordDamage("identity", damage)
		h.recordRepair(ctx, "identity", nil)
	}
	return h
}

// Register answers the other masters.
func (h *Healer) Register(p *transport.Port) {
	transport.Handle(p, transport.Members, methodExport, h.handleExport)
	transport.Handle(p, transport.Members, methodExportRead, h.handleExportRead)
	transport.Handle(p, transport.Members, methodNudge, h.handleNudge)
}

// Run scrubs, repairs and serves copies from the start of Raft until ctx ends.
func (h *Healer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.runScrubber(ctx) })
	wg.Go(func() { h.serveExports(ctx) })
	wg.Wait()
}

// ScrubDue returns the wakeup that starts an urgent scrub.
func (h *Healer) ScrubDue() notify.Wakeup { return h.scrubber.due }

// Stats counts the scrubber's work since the start.
type Stats struct {
	Scrubs, Bytes, Found, Repaired uint64
	Damaged                        bool // some damage is not repaired yet
}

// Stats returns the current figures.
func (h *Healer) Stats() Stats {
	s := &h.scrubber
	return Stats{Scrubs: s.passes.Load(), Bytes: s.bytes.Load(), Found: s.found.Load(), Repaired: s.repaired.Load(), Damaged: s.alarm.Load()}
}
