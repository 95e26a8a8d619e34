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

// Replica lets leader.Engine, which does not import Raft, append entries to this node's Raft log
// and confirm its leadership. It implements that package's replicator interface.
type Replica struct {
	raft     atomic.Pointer[raft.Raft] // nil until the master is part of a cluster
	Peers    *peers.Roster
	Leader   *notify.Value[leader.Leader]
	Isolated *notify.Value[bool]
	Closing  <-chan struct{} // closed when the node begins to stop, which aborts all waits for entries
	// Fsync returns how long the recent writes to this node's log have taken.
	Fsync func() time.Duration
	Fatal func(*fault.Error)

	paused   atomic.Bool  // new entries are rejected, for example during a leadership transfer
	inFlight atomic.Int64 // the number of entries that Raft has not responded to
}

// enqueueTimeout bounds how long an entry waits for Raft's main loop, which a hung write can block.
// After the timeout, the entry is certainly not in the log.
const enqueueTimeout = IsolationTimeout

// Start sets the Raft instance, once the master is part of a cluster.
func (r *Replica) Start(rf *raft.Raft) { r.raft.Store(rf) }

// Raft returns the Raft instance, or nil before Start.
func (r *Replica) Raft() *raft.Raft { return r.raft.Load() }

// Pause rejects new entries until Resume, and waits briefly for the entries in flight.
func (r *Replica) Pause(ctx context.Context) {
	r.paused.Store(true)
	r.drain(ctx)
}

// Resume accepts entries again.
func (r *Replica) Resume() { r.paused.Store(false) }

// Append implements the engine's replicator interface.
func (r *Replica) Append(entry []byte) leader.Future { return r.append(entry, &r.paused) }

// AppendAnyway is like Append, but ignores Pause. It is for the caller of Pause.
func (r *Replica) AppendAnyway(entry []byte) leader.Future { return r.append(entry, new(atomic.Bool)) }

func (r *Replica) append(entry []byte, paused *atomic.Bool) leader.Future {
	rf := r.raft.Load()
	// Increment before checking paused. Either Pause then waits for this entry, or this call sees
	// the pause.
	r.inFlight.Add(1)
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

// NotLeader returns a NotLeaderError. The error refers the caller to the leader, if another master
// is known to be the leader.
func (r *Replica) NotLeader() *leader.NotLeaderError {
	l, _ := r.Leader.Get()
	if l.Self {
		l = leader.Leader{Term: l.Term}
	}
	return &leader.NotLeaderError{Leader: l}
}

// ConfirmTerm implements the engine's replicator interface. It returns nil if a quorum is still in
// term. An entry of a later term can exist only after a quorum has left this term, so success
// proves that this leader's applied state is the newest. Raft's VerifyLeader does not prove that,
// because it also counts responses to heartbeats that were sent before it was called.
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
		} else {
			needed--
			if needed == 0 {
				return nil
			}
		}
	}
	if rf.State() != raft.Leader || rf.CurrentTerm() != term {
		return r.NotLeader()
	}
	return fmt.Errorf("confirm term %d: %w", term, errors.Join(problems...))
}

// otherVoters returns the other voters, and how many of them form a quorum together with this node.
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

// PeerClocks implements the engine's replicator interface.
func (r *Replica) PeerClocks() leader.Clocks { return r.Peers.Clocks() }

// ReadClocks implements the engine's replicator interface.
func (r *Replica) ReadClocks(ctx context.Context) leader.Clocks { return r.Peers.ReadClocks(ctx) }

// drainTimeout bounds the wait for the entries in flight. It is far longer than a commit takes.
// drain adds more time if the disk is slow.
const drainTimeout = 500 * time.Millisecond

// drain waits until no entry is in flight, for at most drainTimeout plus the time of four writes.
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

// entryFuture is the pending result of an entry that was passed to Raft.
type entryFuture struct {
	replica *Replica
	// isolated is closed when the node cuts itself off from the cluster because a disk write hangs.
	isolated <-chan struct{}

	done   chan struct{}
	result *fsm.Applied
	err    error
}

// resolve waits for Raft's response. Raft may never respond for an entry that was committed while
// it was shutting down (hashicorp/raft#498), so Wait also has other ways to return.
func (f *entryFuture) resolve(af raft.ApplyFuture) {
	f.result, f.err = f.replica.outcome(af)
	f.replica.inFlight.Add(-1)
	close(f.done)
}

// Wait implements leader.Future.
func (f *entryFuture) Wait() (*fsm.Applied, error) {
	if f.replica == nil { // rejected before it reached Raft
		return nil, f.err
	}
	select {
	case <-f.done:
		return f.result, f.err
	case <-f.isolated:
		return nil, fmt.Errorf("%w: the disk is unresponsive", leader.ErrUncertain)
	case <-f.replica.Closing:
		return nil, fmt.Errorf("%w: the node is stopping", leader.ErrUncertain)
	}
}

// outcome maps Raft's response to one of three results: the applied entry, a NotLeaderError if the
// entry had no effect, or ErrUncertain.
func (r *Replica) outcome(af raft.ApplyFuture) (*fsm.Applied, error) {
	switch err := af.Error(); {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader),
		// After either error, the entry is not in the log. For a timeout, that holds because
		// raft.Config.BatchApplyCh is off, so Raft does not buffer entries.
		errors.Is(err, raft.ErrEnqueueTimeout):
		return nil, r.NotLeader()
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		// Raft believes that a leadership transfer is in progress. Taskraft does not use Raft's own
		// transfer (see TransferLeadership in package handover), so Raft would reject entries
		// forever. A leader that cannot write must exit, so that its followers elect another.
		r.Fatal(&fault.Error{Kind: fault.Raft, Err: fmt.Errorf("this leader cannot write and will not recover, so restart it: raft rejects every entry: %w", err)})
		return nil, r.NotLeader()
	default: // lost leadership, shutdown, or an error of the log store
		return nil, fmt.Errorf("%w: %w", leader.ErrUncertain, err)
	}
	a, ok := af.Response().(*fsm.Applied)
	if !ok {
		return nil, fmt.Errorf("%w: the state machine has stopped", leader.ErrUncertain)
	}
	if a.NotLeader {
		return nil, r.NotLeader()
	}
	return a, nil
}

// IsolationTimeout is how long a write may hang before the node isolates itself. If the write hangs
// for much longer, the node stops (see hungWriteTimeout in package cluster).
const IsolationTimeout = 2 * time.Second
