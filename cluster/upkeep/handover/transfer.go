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
	// newLeaderTimeout bounds the wait for the new leader to show.
	newLeaderTimeout = time.Second
	// handoverPollInterval is the pause between two looks at a hand-over that is under way.
	handoverPollInterval = 2 * time.Millisecond
	// maxStreamingLag is how many entries a follower lacks at most that gets them as they
	// come. Raft may leave one that has just started without any for a while.
	maxStreamingLag = 32
)

// Transfer moves leadership to the named member, or to the best follower, and
// returns once the new leader is known here. Errors: *NotLeaderError; others say
// why it did not move.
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

// TransferLeadership lets the named master stand for election, or the best and then the
// next ones. Only once a follower gets entries as they come, this master takes no new ones
// and waits for those in flight. No call ends without an answer.
//
// The library's own LeadershipTransfer is never used. It can wait for ever for a follower
// that takes no entries; when this master leads again, Raft then refuses every entry and
// keeps its followers from electing another (hashicorp/raft#696).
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

// handOver lets a follower stand for election once it has the whole log, and waits until
// this master no longer leads. Each step gets one election timeout.
func (t *Transferrer) handOver(ctx context.Context, rf *raft.Raft, to raft.Server) error {
	term := rf.CurrentTerm()
	if err := t.awaitCatchUp(ctx, rf, to, maxStreamingLag); err != nil {
		return err
	}
	t.Replica.Pause(ctx)
	defer t.Replica.Resume()
	if err := t.awaitCatchUp(ctx, rf, to, 0); err != nil { // the others would not elect it before
		return err
	}
	electionCtx, cancel := context.WithTimeout(ctx, t.Heartbeat)
	defer cancel()
	return triggerElection(electionCtx, rf, term, func() error { return t.SendTimeoutNow(to) })
}

// triggerElection has another master stand for election by timeoutNow, and waits until r
// does not lead in term any more. When it returns an error, r goes on as before.
func triggerElection(ctx context.Context, r *raft.Raft, term uint64, timeoutNow func() error) error {
	if err := await.Call(ctx, timeoutNow); err != nil {
		return fmt.Errorf("ask it to stand for election: %w", err)
	}
	for r.State() == raft.Leader && r.CurrentTerm() == term {
		if !await.Sleep(ctx, handoverPollInterval) {
			return errors.New("it was not elected in time")
		}
	}
	return nil
}

// awaitCatchUp waits until a follower lacks at most so many entries of this master's log.
func (t *Transferrer) awaitCatchUp(ctx context.Context, rf *raft.Raft, to raft.Server, maxLag uint64) error {
	ctx, cancel := context.WithTimeout(ctx, t.Heartbeat)
	defer cancel()
	problem := errors.New("it does not answer")
	for {
		if err := t.Peers.Ping(ctx, to); err == nil {
			status, _ := t.Peers.LastState(to.ID)
			lag := logLag(peers.EndOfLog(rf), t.Applier.Index(), status)
			if lag <= maxLag {
				return nil
			}
			problem = fmt.Errorf("it lacks %d entries", lag)
		}
		if !await.Sleep(ctx, handoverPollInterval) {
			return problem
		}
	}
}

// AwaitNewLeader waits until the new leader is known and streams were told.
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
