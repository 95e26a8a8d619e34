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
	// newLeaderWithin bounds the wait for the new leader to show.
	newLeaderWithin = time.Second
	// handOverTick is the pause between two looks at a hand-over that is under way.
	handOverTick = 2 * time.Millisecond
	// followsClosely is how many entries a follower lacks at most that gets them as they
	// come. Raft may leave one that has just started without any for a while.
	followsClosely = 32
)

// Transfer moves leadership to the named member, or to the best follower, and
// returns once the new leader is known here. Errors: *NotLeaderError; others say
// why it did not move.
func (h *Transferrer) Transfer(ctx context.Context, to string) error {
	rf := h.Replica.Raft()
	if rf == nil || rf.State() != raft.Leader {
		return h.Replica.NotLeader()
	}
	if to == h.Name {
		return nil
	}
	if err := h.TransferLeadership(ctx, to); err != nil {
		return err
	}
	h.AwaitNewLeader(ctx)
	return nil
}

// TransferLeadership lets the named master stand for election, or the best and then the
// next ones. Only once a follower gets entries as they come, this master takes no new ones
// and waits for those in flight. No call ends without an answer.
//
// The library's own LeadershipTransfer is never used. It can wait for ever for a follower
// that takes no entries; when this master leads again, Raft then refuses every entry and
// keeps its followers from electing another (hashicorp/raft#696).
func (h *Transferrer) TransferLeadership(ctx context.Context, to string) error {
	h.transferring.Lock()
	defer h.transferring.Unlock()
	rf := h.Replica.Raft()
	if rf == nil || rf.State() != raft.Leader {
		return h.Replica.NotLeader()
	}
	successors, err := h.successors(ctx, rf, to)
	if err != nil {
		return fmt.Errorf("hand leadership over: %w", err)
	}
	var problems []error
	for _, s := range successors {
		err := h.handOver(ctx, rf, s)
		if err == nil || rf.State() != raft.Leader {
			return nil
		}
		problems = append(problems, fmt.Errorf("hand leadership to %s: %w", peers.NameOf(s.ID), err))
	}
	return fmt.Errorf("%w: %w", fault.ErrNoSuccessor, errors.Join(problems...))
}

// handOver lets a follower stand for election once it has the whole log, and waits until
// this master no longer leads. Each step gets one election timeout.
func (h *Transferrer) handOver(ctx context.Context, rf *raft.Raft, to raft.Server) error {
	term := rf.CurrentTerm()
	if err := h.awaitLog(ctx, rf, to, followsClosely); err != nil {
		return err
	}
	h.Replica.Pause(ctx)
	defer h.Replica.Resume()
	if err := h.awaitLog(ctx, rf, to, 0); err != nil { // the others would not elect it before
		return err
	}
	elected, cancel := context.WithTimeout(ctx, h.Heartbeat)
	defer cancel()
	return standDown(elected, rf, term, func() error { return h.SendTimeoutNow(to) })
}

// standDown has another master stand for election by timeoutNow, and waits until r
// does not lead in term any more. When it returns an error, r goes on as before.
func standDown(ctx context.Context, r *raft.Raft, term uint64, timeoutNow func() error) error {
	if err := await.Call(ctx, timeoutNow); err != nil {
		return fmt.Errorf("ask it to stand for election: %w", err)
	}
	for r.State() == raft.Leader && r.CurrentTerm() == term {
		if !await.Sleep(ctx, handOverTick) {
			return errors.New("it was not elected in time")
		}
	}
	return nil
}

// awaitLog waits until a follower lacks at most so many entries of this master's log.
func (h *Transferrer) awaitLog(ctx context.Context, rf *raft.Raft, to raft.Server, most uint64) error {
	ctx, cancel := context.WithTimeout(ctx, h.Heartbeat)
	defer cancel()
	problem := errors.New("it does not answer")
	for {
		if err := h.Peers.Ping(ctx, to); err == nil {
			seen, _ := h.Peers.LastState(to.ID)
			lacks := entriesLacked(peers.EndOfLog(rf), h.Applier.Index(), seen)
			if lacks <= most {
				return nil
			}
			problem = fmt.Errorf("it lacks %d entries", lacks)
		}
		if !await.Sleep(ctx, handOverTick) {
			return problem
		}
	}
}

// AwaitNewLeader waits until the new leader is known and streams were told.
func (h *Transferrer) AwaitNewLeader(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, newLeaderWithin)
	defer cancel()
	for {
		l, changed := h.Leader.Get()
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
