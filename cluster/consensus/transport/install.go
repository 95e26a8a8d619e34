package transport

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/mutant"
)

// Replica is what the transport asks of the Raft that it serves, before it hands on
// what another master wants to put into its log.
type Replica interface {
	// Has reports whether everything up to index has been applied.
	Has(index uint64) bool
	// Compacted returns the index and term of the newest snapshot's last entry if the log is
	// empty or begins after index, and zeros otherwise.
	Compacted(index uint64) (end, term uint64)
	// Keeps reports whether a snapshot up to index must not replace the log.
	Keeps(index uint64) bool
	// Contradicts reports whether a leader with an entry of this index and term cannot have
	// what has been applied here. Nothing of that leader must be acknowledged.
	Contradicts(index, term uint64) bool
	// Installed tells of a snapshot up to index that Raft has just installed, and Spared
	// of one that brought nothing and never reached it: inLog, if the log has the entry
	// that it ends with.
	Installed(index uint64)
	Skipped(index uint64, inLog bool)
	// Spool returns an empty file for a snapshot on its way; it is gone once closed.
	Spool() (Spool, error)
}

// errAheadOfLeader is the answer to a leader whose log contradicts what has been applied here.
var errAheadOfLeader = errors.New("this master has applied entries that the leader does not have")

// contradictsApplied reports whether a request shows such a log. The library looks only at the log, not at the
// snapshot: it would store and acknowledge entries below the snapshot, and never apply them.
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

// Serve begins to hand RPCs to Raft; until then they wait. It is called once, when
// raft.NewRaft has returned.
func (r *Raft) Serve(replica Replica) {
	p := r.stream.port
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != stateClosed { // which waits for what is running
		p.wg.Go(func() { r.deliverLoop(replica) })
	}
}

// installIfUseful hands a snapshot to Raft if it brings anything. The library (rpcInstallSnapshot
// in raft.go of v1.7.3) takes one whatever the log holds already: the table goes back
// to the snapshot, and the whole log is deleted, with entries behind the snapshot that
// this master has acknowledged and that may be committed by it. Such a snapshot comes
// when it took so long that the leader gave it up and sent it again, or when the log is
// only thought to be behind. Raft (Ongaro and Ousterhout 2014, figure 13,
// InstallSnapshot 6) keeps the log where it has the snapshot's last entry; so does the
// Raft that is asked here, by an AppendEntries that brings nothing and names that entry
// as the one before. It reports false when the transport is closed.
//
// Nothing comes between the question and the snapshot, since all RPCs pass here.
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

// callRaft has Raft answer an RPC; false when the transport is closed.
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

// deliver gives Raft an RPC; false when the transport is closed.
func (r *Raft) deliver(rpc raft.RPC) bool {
	select {
	case r.rpcs <- rpc:
		return true
	case <-r.done:
		return false
	}
}

// skipEntriesInSnapshot removes the part of a request that the newest snapshot covers, so that the
// library accepts the rest. The library looks for the previous entry only in the log, and a
// leader answers a rejection by going back, entry by entry and then to a snapshot that brings
// nothing, for ever. That would happen in two cases:
//
//   - The log begins after the snapshot with entries of a deposed leader, which its successor
//     has to replace.
//   - The snapshot is a copy from another master (a repair), and ends after the entry that the
//     leader sends next.
//
// A snapshot holds only committed entries, so every later leader has the same ones. A request
// whose terms do not fit the snapshot stays as it is.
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
	if lastTerm > endTerm || last == end && lastTerm != endTerm {
		return
	}
	if last < end {
		args.LeaderCommitIndex = 0 // the snapshot is further
	}
	// Without a previous entry the library does not look for one.
	args.PrevLogEntry, args.PrevLogTerm, args.Entries = 0, 0, args.Entries[covered:]
}
