package upkeeptest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers/peerstest"
	"github.com/taskraft/taskraft/cluster/consensus/raftlogger"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

// Master holds the components of one master.
type Master struct {
	Log       *slog.Logger
	Network   *peerstest.Network
	Peers     *peerstest.Member
	Dir       *datadir.Dir
	Store     *logstore.Store
	Disk      *pressure.Disk
	State     *leader.State
	Leader    *notify.Value[leader.Leader] // set only by the test
	Replica   *replica.Replica
	Engine    *leader.Engine
	Applier   *apply.Applier
	History   *history.Stores
	Kept      *snapshots.Store
	Snapshots *snapshots.Taker // nil before Start
	Behind    atomic.Bool      // makes the master appear not to have caught up with the leader

	t        *testing.T
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	diskFull atomic.Bool
}

// Must fails the test immediately if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// NewMasters returns the masters n1, n2, … of a new cluster. They are not started, so that a test
// can register handlers and modify their components first.
func NewMasters(t *testing.T, n int) []*Master {
	t.Helper()
	network, clusterID := new(peerstest.Network), datadir.NewID()
	var masters []*Master
	var members []datadir.Peer
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		dir, err := datadir.Open(t.TempDir(), datadir.Options{Name: name, Create: true})
		Must(t, err)
		masters = append(masters, &Master{t: t, Dir: dir, Network: network, Log: slog.New(slog.DiscardHandler)})
		members = append(members, datadir.Peer{Name: name, Incarnation: dir.Identity().Incarnation, Raft: name + ":1"})
	}
	for i, m := range masters {
		m.ctx, m.cancel = context.WithCancel(context.Background())
		m.openStores(clusterID, members)
		m.Peers = network.NewMember(t, m.Dir.Identity(), members[i].Raft)
		m.createComponents()
		t.Cleanup(m.Stop)
	}
	return masters
}

func (m *Master) openStores(clusterID string, members []datadir.Peer) {
	var err error
	m.Store, err = logstore.Open(logstore.Config{Path: m.Dir.LogPath(), SegmentBytes: 1 << 20, Logger: m.Log})
	Must(m.t, err)
	Must(m.t, m.Dir.Adopt(clusterID, members))
	Must(m.t, m.Store.Adopt(m.Dir.Identity().Owner()))
	m.Kept, err = snapshots.Open(m.Dir.SnapshotPath(), m.Store.RaiseFloor, raftlogger.New(m.Log))
	Must(m.t, err)
	m.Kept.Attach(m.ctx, snapshots.Owner{Dir: m.Dir, Log: m.Log, Scrub: notify.NewWakeup(), Fatal: m.fail, Retake: func() error { return errors.ErrUnsupported }})
}

func (m *Master) createComponents() {
	fsync := func() time.Duration { return 0 }
	machine := fsm.New()
	m.State = leader.NewState(machine)
	m.Leader = notify.NewValue(leader.Leader{})
	m.Disk = &pressure.Disk{Log: m.Log, Measure: m.measureSpace, FsyncP99: fsync, SetLow: func(bool) {}, SetExhausted: func(bool) {}, Shed: func(bool) {}}
	m.Replica = &replica.Replica{Peers: m.Peers.Roster, Leader: m.Leader, Isolated: notify.NewValue(false), Closing: m.ctx.Done(), Fsync: fsync, Fatal: m.fail}
	m.Engine = leader.NewEngine(leader.Config{Name: m.Peers.Name, Wall: time.Now, InitialCommands: m.initialCommands}, m.State, m.Replica)
	spills := &spill.Store{Spool: m.Dir.Spool, Space: m.Disk.Now, Log: m.Log}
	m.Applier = apply.New(m.ctx, apply.Config{
		Name: m.Peers.Name, Log: m.Log, State: m.State, GetLog: m.Store.GetLog, Tokens: notify.NewValue(machine.Tokens()),
		NewSpill: func() *fsm.Spill { return nil }, SpillStore: spills, LocalWriter: &snapshots.LocalWriter{Store: spills, MinBytes: snapshots.MinLocalBytes, Log: m.Log, LowDisk: func() bool { return false }},
		OnApplied: m.Engine.Applied, OnReplaced: m.onStateReplaced, OnClusterChange: func() {}, OnClusterLock: func(fsm.Lock) {}, Fatal: m.fail,
		AwaitHistory: func() error { return m.History.AwaitDurable(m.ctx) },
	})
	m.History = history.New(history.Config{
		ArchiveBytes: 1 << 30, OutputBytes: 1 << 30, EventBytes: 1 << 30, Log: m.Log,
		Dir: m.Dir, Disk: m.Disk, Peers: m.Peers.Roster, Applier: m.Applier, State: m.State, Leader: m.Leader,
		CatchUp: m.catchUp, CaughtUp: m.CaughtUp, WallClock: time.Now, LogBytesSince: m.Store.BytesSince,
		FoundDamage: func(string, error) {},
	})
	m.History.Register(m.Peers.Port)
}

func (m *Master) fail(f *fault.Error) { m.t.Errorf("%s has failed: %v", m.Peers.Name, f) }

func (m *Master) onStateReplaced(machine *fsm.Machine) {
	m.Engine.Restored()
	if machine.RestoreID() != "" {
		m.History.Restored()
	}
}

// Start opens the history stores and the port, and returns once the master accepts commands at the
// newest feature level.
func (m *Master) Start() { m.start(false) }

// StartJoined is like Start for a master that is not a founding member.
func (m *Master) StartJoined() { m.start(true) }

func (m *Master) start(joined bool) {
	own := m.Dir.Identity()
	own.Joined = joined
	m.History.Open(own)
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger = m.Peers.Self, raftlogger.New(m.Log)
	addr, link := raft.NewInmemTransport("")
	Must(m.t, m.Store.Bootstrap(cfg, m.Kept, link, raft.Configuration{Servers: []raft.Server{{ID: cfg.LocalID, Address: addr}}}))
	r, err := raft.NewRaft(cfg, m.Applier, m.Store, m.Store, m.Kept, link)
	Must(m.t, err)
	m.Replica.Start(r)
	m.Snapshots = snapshots.NewTaker(snapshots.Config{
		Raft: r, Self: cfg.LocalID, Store: m.Store, Snapshots: m.Kept, Local: m.Applier.LocalWriter, LowDisk: m.Disk.Low, RestoreInProgress: m.Applier.IsRestoring, Log: m.Log,
	})
	<-r.LeaderCh()
	Must(m.t, m.Engine.Begin(r.CurrentTerm()))
	Must(m.t, m.Peers.Port.Listen())
}

func (m *Master) initialCommands() []*fsmpb.Command {
	own := m.Dir.Identity()
	return []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: own.Name, ServerId: own.ServerID(), Level: fsm.Level}}},
		{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}},
	}
}

// Go runs a subsystem on a new goroutine until the master stops. The returned function stops the
// subsystem earlier, and waits for it to return.
func (m *Master) Go(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(m.ctx)
	done := make(chan struct{})
	m.running.Go(func() {
		defer close(done)
		run(ctx)
	})
	return func() {
		cancel()
		<-done
	}
}

// Stop stops the master and unlocks its directory. It is also called when the test ends.
func (m *Master) Stop() {
	if m.ctx.Err() != nil {
		return
	}
	m.cancel()
	m.running.Wait()
	m.Engine.End(leader.Leader{})
	m.Engine.Stop()
	if r := m.Replica.Raft(); r != nil {
		Must(m.t, r.Shutdown().Error())
	}
	m.History.Close()
	Must(m.t, errors.Join(m.Peers.Port.Close(), m.Store.Close(), m.Dir.Close()))
}
