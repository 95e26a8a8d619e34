package leader

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// Level is the consistency level of a read.
type Level uint8

// The consistency levels.
const (
	Linearizable Level = iota
	Stale
)

// ReadOptions specifies the consistency level of a read, and the minimum log index that it must
// reflect.
type ReadOptions struct {
	Level    Level
	MinIndex uint64
}

// Position describes the freshness of a response, by the term and index of the last applied entry.
// Positions never decrease on one node, and are comparable between nodes.
type Position struct {
	Term, Index uint64
	Age         time.Duration // time since the last contact with the leader; 0 on the leader
}

// readRounds lets concurrent linearizable reads share one confirmation of leadership. A read joins
// the next round that has not started yet. Only one round runs at a time.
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

// join returns the next round that has not started yet, and creates it if needed.
func (r *readRounds) join() *readRound {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = &readRound{done: make(chan struct{})}
		r.wake.Notify()
	}
	return r.next
}

// startNext removes and returns the next round, so that later reads join a new one.
func (r *readRounds) startNext() *readRound {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.next
	r.next = nil
	return x
}

// confirmReads runs the read rounds until the leadership closes.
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

// confirmLeadership waits until a quorum confirms that this master is still the leader, and returns
// the state of its term. The quorum is queried after this call starts.
func (e *Engine) confirmLeadership(ctx context.Context) (*leadership, error) {
	l, err := e.activeLeadership()
	if err != nil {
		return nil, err
	}
	// This mutant simulates a read that skips the quorum check, which breaks linearizability (S12).
	if mutant.On("M9") {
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
	if x.err != nil { // no quorum confirmed the term, so the leader is unknown
		return nil, &NotLeaderError{}
	}
	return l, nil
}

// Read waits until the state satisfies the options, and then calls f with the read lock held.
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
