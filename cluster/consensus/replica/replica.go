package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// Replica is this node's Raft as the engine sees it: it implements replicator.
type Replica struct {
	raft     atomic.Pointer[raft.Raft] // nil before formation
	Peers    *peers.Roster
	Leader   *notify.Value[leader.Leader]
	Isolated *notify.Value[bool]
	Closing  <-chan struct{}      // closed when the node begins to stop: nothing is waited for any more
	Fsync    func() time.Duration // of a write to this node's log
	Fatal    func(*fault.Error)

	paused   atomic.Bool  // leadership is being handed over: no new entries
	inFlight atomic.Int64 // entries without an answer
}

// enqueueTimeout bounds how long an entry waits for Raft's main loop, which a
// hung write holds up: the entry is then certainly not in the log.
const enqueueTimeout = IsolationTimeout

// Start provides Raft, once the master belongs to a cluster.
func (r *Replica) Start(rf *raft.Raft) { r.raft.Store(rf) }

// Raft returns nil before Start.
func (r *Replica) Raft() *raft.Raft { return r.raft.Load() }

// Pause rejects new entries until Resume, and waits briefly for the entries in flight.
func (r *Replica) Pause(ctx context.Context) {
	r.paused.Store(true)
	r.drain(ctx)
}

// Resume accepts entries again.
func (r *Replica) Resume() { r.paused.Store(false) }

// Append implements replicator.
func (r *Replica) Append(entry []byte) leader.Future { return r.append(entry, &r.paused) }

// AppendAnyway is Append for the caller of Pause.
func (r *Replica) AppendAnyway(entry []byte) leader.Future { return r.append(entry, new(atomic.Bool)) }

func (r *Replica) append(entry []byte, paused *atomic.Bool) leader.Future {
	rf := r.raft.Load()
	r.inFlight.Add(1) // before the look at refusing: a hand-over then either sees this entry, or is seen
	if isolated, _ := r.Isolated.Get(); rf == nil || isolated || paused.Load() {
		r.inFlight.Add(-1)
		return &entryFuture{err: r.NotLeader()}
	}
	_, isolated := r.Isolated.Get()
	f := &entryFuture{replica: r, done: make(chan struct{}), isolated: isolated}
	af := rf.Apply(entry, enqueueTimeout)
	go f.resolve(af)
	return f
}

// NotLeader returns the error that refers a caller to the leader, if another master is known to lead.
func (r *Replica) NotLeader() *leader.NotLeaderError {
	l, _ := r.Leader.Get()
	if l.Self {
		l = leader.Leader{Term: l.Term}
	}
	return &leader.NotLeaderError{Leader: l}
}

// ConfirmTerm implements replicator. An entry of a later term can only exist
// once a majority has left this one, so a majority still in it now shows that
// what this leader has applied is the newest there is. The library's VerifyLeader
// does not show that: it also counts answers to heartbeats that were sent before it
// was called.
func (r *Replica) ConfirmTerm(ctx context.Context, term uint64) error {
	rf := r.raft.Load()
	if rf == nil || rf.State() != raft.Leader || rf.CurrentTerm() != term {
		return r.NotLeader()
	}
	others, needed := r.otherVoters(rf)
	if needed == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peers.ConfirmTimeout)
	defer cancel()
	answers := make(chan error, len(others))
	for _, o := range others {
		go func() { answers <- r.Peers.ConfirmTerm(ctx, o, term) }()
	}
	var problems []error
	for range others {
		if err := <-answers; err != nil {
			problems = append(problems, err)
		} else if needed--; needed == 0 {
			return nil
		}
	}
	if rf.State() != raft.Leader || rf.CurrentTerm() != term {
		return r.NotLeader()
	}
	return fmt.Errorf("confirm term %d: %w", term, errors.Join(problems...))
}

// otherVoters returns the other voters and how many of them make a majority
// together with this node.
func (r *Replica) otherVoters(rf *raft.Raft) (others []raft.Server, needed int) {
	voters := 0
	for _, s := range rf.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID != r.Peers.Self {
			others = append(others, s)
		}
	}
	return others, voters / 2
}

// PeerClocks implements replicator.
func (r *Replica) PeerClocks() leader.Clocks { return r.Peers.Clocks() }

// ReadClocks implements replicator.
func (r *Replica) ReadClocks(ctx context.Context) leader.Clocks { return r.Peers.ReadClocks(ctx) }

// drainTimeout is far more than a commit takes, apart from the writes of a slow disk.
const drainTimeout = 500 * time.Millisecond

// drain waits, for a moment, until every entry has its answer.
func (r *Replica) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout+4*r.Fsync())
	defer cancel()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for r.inFlight.Load() > 0 {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// entryFuture is one entry on its way through Raft.
type entryFuture struct {
	replica  *Replica
	isolated <-chan struct{} // closed when the node isolates

	done    chan struct{}
	applied *fsm.Applied
	err     error
}

// resolve waits for Raft's answer. Raft may never give one for an entry that was
// committed while it shut down (hashicorp/raft#498); Wait does not depend on it.
func (f *entryFuture) resolve(af raft.ApplyFuture) {
	f.applied, f.err = f.replica.outcome(af)
	f.replica.inFlight.Add(-1)
	close(f.done)
}

// Wait implements future.
func (f *entryFuture) Wait() (*fsm.Applied, error) {
	if f.replica == nil { // refused before Raft saw it
		return nil, f.err
	}
	select {
	case <-f.done:
		return f.applied, f.err
	case <-f.isolated:
		return nil, fmt.Errorf("%w: the disk does not answer", leader.ErrUncertain)
	case <-f.replica.Closing:
		return nil, fmt.Errorf("%w: the node is stopping", leader.ErrUncertain)
	}
}

// outcome maps Raft's answer to the three that a caller can get.
func (r *Replica) outcome(af raft.ApplyFuture) (*fsm.Applied, error) {
	switch err := af.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader),
		errors.Is(err, raft.ErrEnqueueTimeout): // never enqueued: there is no BatchApplyCh
		return nil, r.NotLeader()
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		// No hand-over goes through the library (see TransferLeadership): this would not
		// pass, and a leader that cannot write must not keep its followers.
		r.Fatal(&fault.Error{Kind: fault.Raft, Err: fmt.Errorf("this leader cannot write, and would not recover: start it again: raft refuses every entry: %w", err)})
		return nil, r.NotLeader()
	default: // leadership lost, shutdown, store errors
		return nil, fmt.Errorf("%w: %w", leader.ErrUncertain, err)
	}
	a, ok := af.Response().(*fsm.Applied)
	if !ok {
		return nil, fmt.Errorf("%w: the table has stopped", leader.ErrUncertain)
	}
	if a.NotLeader {
		return nil, r.NotLeader()
	}
	return a, nil
}

// IsolationTimeout a write has not returned, the node keeps apart; after
// hungWriteTimeout it stops.
const IsolationTimeout = 2 * time.Second
