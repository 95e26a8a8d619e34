package leader

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// Level is how fresh a read must be.
type Level uint8

// The levels of a read.
const (
	Linearizable Level = iota
	Stale
)

// ReadOptions choose level and minimum index of a read.
type ReadOptions struct {
	Level    Level
	MinIndex uint64
}

// Position is how fresh an answer is: term and index of the newest entry in the table.
// They never go back on one node, and can be compared between nodes.
type Position struct {
	Term, Index uint64
	Age         time.Duration // since the last contact with the leader; 0 on the leader
}

// readRounds lets linearizable reads share confirmations of leadership: a read that arrives
// before a round begins takes part in it, a later one waits for the next. One round runs
// at a time.
type readRounds struct {
	wake notify.Wakeup

	mu   sync.Mutex
	next *readRound
}

type readRound struct {
	done chan struct{}
	err  error // set before done is closed
}

func newReadRounds() *readRounds { return &readRounds{wake: notify.NewWakeup()} }

// join returns the round that has not begun yet.
func (r *readRounds) join() *readRound {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = &readRound{done: make(chan struct{})}
		r.wake.Notify()
	}
	return r.next
}

// startNext starts the next round: later reads wait for another one.
func (r *readRounds) startNext() *readRound {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.next
	r.next = nil
	return x
}

// confirmReads runs the rounds of a leadership until it closes.
func (l *leadership) confirmReads() {
	for {
		select {
		case <-l.readRounds.wake:
		case <-l.closed:
			return
		}
		x := l.readRounds.startNext()
		l.e.counters.readRounds.Add(1)
		x.err = l.e.replicator.ConfirmTerm(l.ctx, l.term)
		close(x.done)
	}
}

// confirmLeadership returns the leadership after a majority has confirmed it; they are asked after
// this call.
func (e *Engine) confirmLeadership(ctx context.Context) (*leadership, error) {
	l, err := e.activeLeadership()
	if err != nil {
		return nil, err
	}
	if mutant.On("M9") { // S12
		return l, nil
	}
	x := l.readRounds.join()
	select {
	case <-x.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-l.closed:
		return nil, e.notLeaderError()
	}
	if x.err != nil { // no majority answered: whether there is a leader is unknown
		return nil, &NotLeaderError{}
	}
	return l, nil
}

// Read calls f with the table once the level is met.
func (e *Engine) Read(ctx context.Context, o ReadOptions, f func(*fsm.Machine)) (Position, error) {
	if o.Level == Linearizable {
		if _, err := e.confirmLeadership(ctx); err != nil {
			return Position{}, err
		}
	}
	if o.MinIndex > 0 && !mutant.On("M10") {
		if err := e.waitIndex(ctx, o.MinIndex); err != nil {
			return Position{}, err
		}
	}
	var p Position
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	p.Index, p.Term, _ = e.state.machine.Position()
	f(e.state.machine)
	return p, nil
}
