package leader

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// replicator is what the engine needs from Raft. The node implements it; the engine's
// tests have a fake.
type replicator interface {
	// Append starts replication of an entry's bytes and returns a future.
	Append(entry []byte) Future
	// ConfirmTerm returns nil once a majority (self included), asked after the
	// call, has confirmed that its current term is term.
	ConfirmTerm(ctx context.Context, term uint64) error
	// PeerClocks returns the voters' wall clocks, by their last pings.
	PeerClocks() Clocks
	// ReadClocks asks the voters now, and returns the clocks of those that respond.
	ReadClocks(ctx context.Context) Clocks
}

// Future resolves once: to what the entry did, or to the reason why that is unknown.
type Future interface {
	// Wait returns *NotLeaderError (not applied) or ErrUncertain as errors. It
	// returns at the node's shutdown at the latest.
	Wait() (*fsm.Applied, error)
}

// Engine is the leader's side of a master. One runs on every master; its gate is open only
// while this master leads. Locks are taken in the order State.mu, leadership.mu, then any
// of the small ones.
type Engine struct {
	cfg         Config
	table       *State
	replicator  replicator
	log         *slog.Logger
	clock       *clock
	mono        func() time.Duration
	waiters     *waiters
	trimmed     trimmed
	count       counters
	latencies   latencies
	traceEvents traceEvents

	proposals sync.Pool

	diskLow       atomic.Bool
	diskExhausted atomic.Bool
	memoryLow     atomic.Bool
	leadership    atomic.Pointer[leadership] // the newest; nil before the first
	stopping      chan struct{}              // closed by Stop
	wg            sync.WaitGroup

	mu      sync.Mutex
	leader  Leader // as last announced; never this one
	stopped bool
}

// NewEngine returns an engine with its gate closed.
func NewEngine(cfg Config, t *State, r replicator) *Engine {
	src := systemSource()
	src.wall = func() int64 { return cfg.Wall().UnixNano() }
	return newEngineAt(cfg, t, r, src)
}

func newEngineAt(cfg Config, t *State, r replicator, src source) *Engine {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.ClusterID == nil {
		cfg.ClusterID = func() string { return "" }
	}
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if cfg.SessionTTL <= 0 {
		cfg.SessionTTL = fsm.SessionTTL
	}
	if cfg.QueueDepth <= 0 {
		cfg.QueueDepth = defaultQueueDepth
	}
	e := &Engine{
		cfg: cfg, table: t, replicator: r, log: cfg.Logger,
		clock: newClock(src), mono: src.mono,
		waiters: newWaiters(), stopping: make(chan struct{}),
	}
	if cfg.TraceEvents != nil {
		e.traceEvents.waiting = make(chan TraceEvent, maxTraceEvents)
		e.wg.Go(e.sendTraceEvents)
	}
	return e
}

// Begin proposes the first entry of the term, waits until it is applied, gives every
// session one full TTL and opens the gate.
func (e *Engine) Begin(term uint64) error {
	e.table.mu.RLock()
	_, _, now := e.table.machine.Position()
	level := e.table.machine.FeatureLevel()
	e.table.mu.RUnlock()
	var first []*fsmpb.Command
	if now == 0 && e.cfg.InitialCommands != nil { // no command is applied
		first = e.cfg.InitialCommands()
	}
	e.clock.beginTerm(now, e.replicator.PeerClocks())
	b, err := fsm.EncodeEntry(nil, &fsm.Entry{Header: fsm.Header{Level: level, Term: term, Now: e.clock.stamp()}, Commands: first})
	if err != nil {
		return fmt.Errorf("encode the first entry of term %d: %w", term, err)
	}
	wait := e.replicator.Append(b).Wait
	if mutant.On("M11") {
		wait = func() (*fsm.Applied, error) { return &fsm.Applied{}, nil }
	}
	a, err := wait()
	if err != nil {
		return fmt.Errorf("order the first entry of term %d: %w", term, err)
	}
	if a.NotLeader {
		return fmt.Errorf("order the first entry of term %d: %w", term, e.notLeader())
	}

	l := newLeadership(e, term)
	e.table.mu.RLock() // nothing is applied until the leadership sees it
	defer e.table.mu.RUnlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stopped {
		l.cancel()
		return ErrStopped
	}
	e.leader = Leader{}
	if old := e.leadership.Load(); old != nil { // its streams may attach here again
		old.close(Leader{Name: e.cfg.Name, GRPC: e.cfg.GRPC, HTTP: e.cfg.HTTP, Term: term}, nil)
	}
	_, _, now = e.table.machine.Position()
	e.clock.advanceTo(now)
	l.load(e.table.machine)
	e.leadership.Store(l)
	l.start()
	return nil
}

// End closes the gate, fails waiting proposals and tells open streams where the leader is.
// With to.Name == "" the streams wait a moment for LeaderChanged.
func (e *Engine) End(to Leader) {
	e.mu.Lock()
	e.leader = to
	e.mu.Unlock()
	if l := e.leadership.Load(); l != nil {
		l.close(to, nil)
	}
}

// LeaderChanged announces that another master leads now.
func (e *Engine) LeaderChanged(to Leader) {
	if to.Self {
		return
	}
	e.mu.Lock()
	e.leader = to
	e.mu.Unlock()
	if l := e.leadership.Load(); l != nil && to.Name != "" {
		l.redirectStreams(to)
	}
}

// Applied gets each entry in log order, right after its Apply, with State.mu held for
// writing.
func (e *Engine) Applied(a *fsm.Applied) {
	if e.memoryLow.Load() {
		e.trimmed = trimmed{} // tasks that have not ended need the memory more
	} else {
		e.trimmed.applied(a)
		e.trimmed.erase(e.table.machine.Archive())
	}
	e.waiters.applied(a)
	if l := e.leadership.Load(); l != nil {
		l.applied(e.table.machine, a)
	}
}

// Restored is called when the table was replaced, from the callback of [State.Replace].
func (e *Engine) Restored() {
	e.waiters.restored(e.table.machine)
	if l := e.leadership.Load(); l != nil {
		l.reload(e.table.machine)
	}
}

// SetDiskLow holds back new work while free disk space is low.
func (e *Engine) SetDiskLow(on bool) { e.setShort(&e.diskLow, on) }

// SetDiskExhausted says whether the disk is so low that accepted work has to wait too.
func (e *Engine) SetDiskExhausted(on bool) { e.setShort(&e.diskExhausted, on) }

// SetMemoryLow holds back new work while the process's memory is nearly full.
func (e *Engine) SetMemoryLow(on bool) { e.setShort(&e.memoryLow, on) }

// Now is the table's time by this master's clock, Unix nanoseconds.
func (e *Engine) Now() int64 { return e.clock.Now() }

// Stop ends all goroutines of the engine and waits for them.
func (e *Engine) Stop() {
	e.mu.Lock()
	again := e.stopped
	e.stopped = true
	if !again {
		close(e.stopping)
	}
	e.mu.Unlock()
	if l := e.leadership.Load(); l != nil {
		l.close(Leader{}, ErrStopped)
	}
	e.wg.Wait()
}

// serving returns the leadership whose gate is open.
func (e *Engine) serving() (*leadership, error) {
	if l := e.leadership.Load(); l != nil && l.open.Load() {
		return l, nil
	}
	return nil, e.notLeader()
}

func (e *Engine) notLeader() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stopped {
		return ErrStopped
	}
	return &NotLeaderError{Leader: e.leader}
}

// ClockSkewed reports the CLOCK_SKEW alarm.
func (e *Engine) ClockSkewed() bool { return e.replicator.PeerClocks().skewed() }

// TimeOffset returns how far the table's time is ahead of a majority of the masters' clocks, and whether
// that is too far in either direction. It is 0 unless this master leads.
func (e *Engine) TimeOffset() (offset time.Duration, wrong bool) {
	if l := e.leadership.Load(); l != nil && l.open.Load() {
		offset = e.clock.offset(e.replicator.PeerClocks())
	}
	return offset, offset.Abs() > clockTolerance
}
