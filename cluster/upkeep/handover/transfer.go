package handover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
)

const (
	// newLeaderTimeout limits the wait for the new leader to become known.
	newLeaderTimeout = time.Second
	// handoverPollInterval is how often a running handover checks its progress.
	handoverPollInterval = 2 * time.Millisecond
	// maxStreamingLag is the largest lag at which a follower counts as receiving entries as they
	// are appended. Raft may send no entries for a while to a follower that has just started.
	maxStreamingLag = 32
)

// Transfer transfers leadership to the named member, or to the best follower if to is empty. It
// then waits briefly for the new leader to become known. It returns *NotLeaderError if this master
// is not the leader. Other errors explain why leadership did not move.
func (t *Transferrer) Transfer(ctx context.Context, to string) error {
	rf := t.Replica.Raft()
	if rf == nil || rf.State() != raft.Leader {
		return t.Replica.NotLeader()
	}
	if to == t.Name {
		return nil
	}
	if err := t.TransferLeadership(ctx, to); err != nil {
		return err
	}
	t.AwaitNewLeader(ctx)
	return nil
}

// TransferLeadership makes the named master start an election. If to is empty, it tries the
// successors in order of preference. This master keeps accepting entries until the follower has
// nearly caught up. It then pauses and waits for the entries in flight, so that every call gets a
// response.
//
// It does not use the Raft library's LeadershipTransfer, which can wait forever for a follower that
// accepts no entries. If this master later became the leader again, Raft would then reject every
// entry while keeping the followers from electing another leader (hashicorp/raft#696).
func (t *Transferrer) TransferLeadership(ctx context.Context, to string) error {
	t.transferring.Lock()
	defer t.transferring.Unlock()
	rf := t.Replica.Raft()
	if rf == nil || rf.State() != raft.Leader {
		return t.Replica.NotLeader()
	}
	successors, err := t.findSuccessors(ctx, rf, to)
	if err != nil {
		return fmt.Errorf("hand leadership over: %w", err)
	}
	var problems []error
	for _, s := range successors {
		err := t.handOver(ctx, rf, s)
		if err == nil || rf.State() != raft.Leader {
			return nil
		}
		problems = append(problems, fmt.Errorf("hand leadership to %s: %w", peers.NameOf(s.ID), err))
	}
	return fmt.Errorf("%w: %w", fault.ErrNoSuccessor, errors.Join(problems...))
}

// handOver makes a follower start an election once it has the whole log, and waits until this
// master is no longer the leader. Each step is limited to one election timeout.
func (t *Transferrer) handOver(ctx context.Context, rf *raft.Raft, to raft.Server) error {
	term := rf.CurrentTerm()
	if err := t.awaitCatchUp(ctx, rf, to, maxStreamingLag); err != nil {
		return err
	}
	t.Replica.Pause(ctx)
	defer t.Replica.Resume()
	if err := t.awaitCatchUp(ctx, rf, to, 0); err != nil { // the other voters would not elect a follower that lags
		return err
	}
	electionCtx, cancel := context.WithTimeout(ctx, t.Heartbeat)
	defer cancel()
	return triggerElection(electionCtx, rf, term, func() error { return t.SendTimeoutNow(to) })
}

// triggerElection calls timeoutNow to make another master start an election, and waits until r is
// no longer the leader in term. If it returns an error, r continues as before.
func triggerElection(ctx context.Context, r *raft.Raft, term uint64, timeoutNow func() error) error {
	if err := await.Call(ctx, timeoutNow); err != nil {
		return fmt.Errorf("ask it to start an election: %w", err)
	}
	for r.State() == raft.Leader && r.CurrentTerm() == term {
		if !await.Sleep(ctx, handoverPollInterval) {
			return errors.New("it was not elected in time")
		}
	}
	return nil
}

// awaitCatchUp waits until a follower is missing at most maxLag entries of this master's log.
func (t *Transferrer) awaitCatchUp(ctx context.Context, rf *raft.Raft, to raft.Server, maxLag uint64) error {
	ctx, cancel := context.WithTimeout(ctx, t.Heartbeat)
	defer cancel()
	problem := errors.New("it does not respond")
	for {
		if err := t.Peers.Ping(ctx, to); err == nil {
			status, _ := t.Peers.LastState(to.ID)
			lag := logLag(peers.EndOfLog(rf), status)
			if lag <= maxLag {
				return nil
			}
			problem = fmt.Errorf("it is missing %d entries", lag)
		}
		if !await.Sleep(ctx, handoverPollInterval) {
			return problem
		}
	}
}

// AwaitNewLeader waits until another master is known to be the leader and the streams have been
// redirected, for at most newLeaderTimeout.
func (t *Transferrer) AwaitNewLeader(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, newLeaderTimeout)
	defer cancel()
	for {
		l, changed := t.Leader.Get()
		if l.Name != "" && !l.Self {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
