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
	state       *State
	replicator  replicator
	log         *slog.Logger
	clock       *clusterClock
	mono        func() time.Duration
	waiters     *waiterRegistry
	trimmed     trimmedCache
	counters    counters
	latencies   latencyRecorder
	traceEvents traceEventQueue

	proposalPool sync.Pool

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
	src := systemTimeSource()
	src.wall = func() int64 { return cfg.Wall().UnixNano() }
	return newEngineWithSource(cfg, t, r, src)
}

func newEngineWithSource(cfg Config, t *State, r replicator, src timeSource) *Engine {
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
		cfg: cfg, state: t, replicator: r, log: cfg.Logger,
		clock: newClusterClock(src), mono: src.mono,
		waiters: newWaiterRegistry(), stopping: make(chan struct{}),
	}
	if cfg.TraceEvents != nil {
		e.traceEvents.events = make(chan TraceEvent, maxQueuedTraceEvents)
		e.wg.Go(e.sendTraceEvents)
	}
	return e
}

// Begin proposes the first entry of the term, waits until it is applied, gives every
// session one full TTL and opens the gate.
func (e *Engine) Begin(term uint64) error {
	e.state.mu.RLock()
	_, _, now := e.state.machine.Position()
	level := e.state.machine.FeatureLevel()
	e.state.mu.RUnlock()
	var first []*fsmpb.Command
	if now == 0 && e.cfg.InitialCommands != nil { // no command is applied
		first = e.cfg.InitialCommands()
	}
	e.clock.beginTerm(now, e.replicator.PeerClocks())
	b, err := fsm.EncodeEntry(nil, &fsm.Entry{Header: fsm.Header{Level: level, Term: term, Now: e.clock.nextStamp()}, Commands: first})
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
		return fmt.Errorf("order the first entry of term %d: %w", term, e.notLeaderError())
	}

	l := newLeadership(e, term)
	e.state.mu.RLock() // nothing is applied until the leadership sees it
	defer e.state.mu.RUnlock()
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
	_, _, now = e.state.machine.Position()
	e.clock.advanceTo(now)
	l.load(e.state.machine)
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
		e.trimmed = trimmedCache{} // tasks that have not ended need the memory more
	} else {
		e.trimmed.addTrimmed(a)
		e.trimmed.applyErasures(e.state.machine.Archive())
	}
	e.waiters.applied(a)
	if l := e.leadership.Load(); l != nil {
		l.applied(e.state.machine, a)
	}
}

// Restored is called when the table was replaced, from the callback of [State.Replace].
func (e *Engine) Restored() {
	e.waiters.restored(e.state.machine)
	if l := e.leadership.Load(); l != nil {
		l.reload(e.state.machine)
	}
}

// SetDiskLow holds back new work while free disk space is low.
func (e *Engine) SetDiskLow(on bool) { e.setShortageFlag(&e.diskLow, on) }

// SetDiskExhausted says whether the disk is so low that accepted work has to wait too.
func (e *Engine) SetDiskExhausted(on bool) { e.setShortageFlag(&e.diskExhausted, on) }

// SetMemoryLow holds back new work while the process's memory is nearly full.
func (e *Engine) SetMemoryLow(on bool) { e.setShortageFlag(&e.memoryLow, on) }

// Now is the table's time by this master's clock, Unix nanoseconds.
func (e *Engine) Now() int64 { return e.clock.Now() }

// Stop ends all goroutines of the engine and waits for them.
func (e *Engine) Stop() {
	e.mu.Lock()
	alreadyStopped := e.stopped
	e.stopped = true
	if !alreadyStopped {
		close(e.stopping)
	}
	e.mu.Unlock()
	if l := e.leadership.Load(); l != nil {
		l.close(Leader{}, ErrStopped)
	}
	e.wg.Wait()
}

// activeLeadership returns the leadership whose gate is open.
func (e *Engine) activeLeadership() (*leadership, error) {
	if l := e.leadership.Load(); l != nil && l.open.Load() {
		return l, nil
	}
	return nil, e.notLeaderError()
}

func (e *Engine) notLeaderError() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stopped {
		return ErrStopped
	}
	return &NotLeaderError{Leader: e.leader}
}

// ClockSkewed reports the CLOCK_SKEW alarm.
func (e *Engine) ClockSkewed() bool { return e.replicator.PeerClocks().isSkewed() }

// TimeOffset returns how far the table's time is ahead of a majority of the masters' clocks, and whether
// that is too far in either direction. It is 0 unless this master leads.
func (e *Engine) TimeOffset() (offset time.Duration, tooLarge bool) {
	if l := e.leadership.Load(); l != nil && l.open.Load() {
		offset = e.clock.offset(e.replicator.PeerClocks())
	}
	return offset, offset.Abs() > clockTolerance
}
