package transport

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/mutant"
)

// Replica is the local Raft node, which the transport consults before it delivers another master's
// entries or snapshot.
type Replica interface {
	// Has reports whether all entries up to index have been applied.
	Has(index uint64) bool
	// Compacted returns the index and term of the newest snapshot's last entry if the log is
	// empty or begins after index, and zeros otherwise.
	Compacted(index uint64) (end, term uint64)
	// Keeps reports whether this node must keep its log, and therefore reject a snapshot that ends
	// at index.
	Keeps(index uint64) bool
	// Contradicts reports whether a leader's entry with this index and term proves that the
	// leader's log lacks entries that this node has applied. No request of such a leader may be
	// acknowledged.
	Contradicts(index, term uint64) bool
	// Installed is called when Raft has just installed a snapshot up to index.
	Installed(index uint64)
	// Skipped is called for a snapshot up to index that added nothing, and was therefore not
	// delivered to Raft. inLog is true if the log has that snapshot's last entry.
	Skipped(index uint64, inLog bool)
	// Spool returns an empty temporary file for an incoming snapshot. Closing the file deletes it.
	Spool() (Spool, error)
}

// errAheadOfLeader is the response to a leader whose log contradicts the entries that were applied
// here.
var errAheadOfLeader = errors.New("this master has applied entries that the leader does not have")

// contradictsApplied reports whether a request proves that the leader's log conflicts with the
// entries that this node has applied. hashicorp/raft compares a request only with the log, and not
// with the snapshot. Without this check, it would store and acknowledge conflicting entries that
// precede the end of the snapshot, and never apply them.
func contradictsApplied(request any, replica Replica) bool {
	switch args := request.(type) {
	case *raft.InstallSnapshotRequest:
		return replica.Contradicts(args.LastLogIndex, args.LastLogTerm)
	case *raft.AppendEntriesRequest:
		return replica.Contradicts(args.PrevLogEntry, args.PrevLogTerm) ||
			slices.ContainsFunc(args.Entries, func(l *raft.Log) bool { return replica.Contradicts(l.Index, l.Term) })
	}
	return false
}

// Serve starts delivering incoming RPCs to Raft. They wait until then. Call it once, after
// raft.NewRaft has returned.
func (r *Raft) Serve(replica Replica) {
	p := r.stream.port
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != stateClosed { // Close waits on p.wg, so no goroutine may be added after it
		p.wg.Go(func() { r.deliverLoop(replica) })
	}
}

// installIfUseful delivers a snapshot to Raft, unless this node already has the entries that the
// snapshot covers. It returns false if the transport is closed.
//
// Such a useless snapshot arrives when the leader has timed out a slow transfer and repeated it, or
// when it wrongly believes that this log is behind. hashicorp/raft would install it anyway
// (rpcInstallSnapshot in raft.go of v1.7.3). It would roll the state back and delete the entire
// log. That would lose later entries that this master has acknowledged, and whose commit may depend
// on that acknowledgment.
//
// The Raft algorithm instead keeps the log if it has the snapshot's last entry (Ongaro and
// Ousterhout 2014, figure 13, InstallSnapshot 6). To find out whether it does, installIfUseful
// sends the local Raft an empty AppendEntries request that names that entry as its previous entry.
// No other RPC can come between this request and the snapshot, because one goroutine delivers all
// RPCs.
func (r *Raft) installIfUseful(rpc raft.RPC, replica Replica) bool {
	args := rpc.Command.(*raft.InstallSnapshotRequest)
	if contradictsApplied(args, replica) {
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: args.RPCHeader, Term: args.Term}, errAheadOfLeader)
		return true
	}
	answer, ok := r.callRaft(raft.RPC{Command: &raft.AppendEntriesRequest{
		RPCHeader: args.RPCHeader, Term: args.Term,
		PrevLogEntry: args.LastLogIndex, PrevLogTerm: args.LastLogTerm,
	}})
	if !ok {
		return false
	}
	if probe, isResponse := answer.Response.(*raft.AppendEntriesResponse); isResponse && probe.Term == args.Term &&
		(probe.Success || replica.Has(args.LastLogIndex)) && !mutant.On("W6") {
		replica.Skipped(args.LastLogIndex, probe.Success)
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: probe.RPCHeader, Term: probe.Term, Success: true}, nil)
		return true
	}
	if replica.Keeps(args.LastLogIndex) {
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: args.RPCHeader, Term: args.Term}, nil)
		return true
	}
	answer, ok = r.callRaft(raft.RPC{Command: args, Reader: rpc.Reader})
	if !ok {
		return false
	}
	if done, isResponse := answer.Response.(*raft.InstallSnapshotResponse); isResponse && done.Success {
		replica.Installed(args.LastLogIndex)
	}
	rpc.Respond(answer.Response, answer.Error)
	return true
}

// callRaft delivers an RPC to Raft, and waits for the response. It returns false if the transport
// is closed.
func (r *Raft) callRaft(rpc raft.RPC) (raft.RPCResponse, bool) {
	answer := make(chan raft.RPCResponse, 1)
	rpc.RespChan = answer
	if !r.deliver(rpc) {
		return raft.RPCResponse{}, false
	}
	select {
	case a := <-answer:
		return a, true
	case <-r.done:
		return raft.RPCResponse{}, false
	}
}

// deliver passes an RPC to Raft. It returns false if the transport is closed.
func (r *Raft) deliver(rpc raft.RPC) bool {
	select {
	case r.rpcs <- rpc:
		return true
	case <-r.done:
		return false
	}
}

// skipEntriesInSnapshot removes from a request the entries that this node's newest snapshot already
// covers, so that hashicorp/raft accepts the remaining entries. That is safe because a snapshot
// holds only committed entries, which every later leader has too. A request whose terms are
// inconsistent with the snapshot is left unchanged.
//
// hashicorp/raft looks for a request's previous entry only in the log, and rejects the request if
// that entry is only in the snapshot. The leader would then step back entry by entry, finally send
// a snapshot that adds nothing, and start over forever. That would happen in two cases:
//   - The log begins after the snapshot, with entries of a deposed leader that the new leader has
//     to replace.
//   - The snapshot was copied from another master during a repair, and ends after the entry that
//     the leader sends next.
func skipEntriesInSnapshot(args *raft.AppendEntriesRequest, replica Replica) {
	if args.PrevLogEntry == 0 && len(args.Entries) == 0 { // a heartbeat
		return
	}
	end, endTerm := replica.Compacted(args.PrevLogEntry)
	if end == 0 || end < args.PrevLogEntry || args.Term < endTerm {
		return
	}
	covered := min(end-args.PrevLogEntry, uint64(len(args.Entries)))
	last, lastTerm := args.PrevLogEntry+covered, args.PrevLogTerm
	if covered > 0 {
		lastTerm = args.Entries[covered-1].Term
	}
	if lastTerm > endTerm || (last == end && lastTerm != endTerm) {
		return
	}
	if last < end {
		// The snapshot ends after this request's last entry, so the request has nothing to commit.
		args.LeaderCommitIndex = 0
	}
	// Set the previous index to 0, so that hashicorp/raft skips its check of the previous entry.
	args.PrevLogEntry = 0
	args.PrevLogTerm = 0
	args.Entries = args.Entries[covered:]
}
