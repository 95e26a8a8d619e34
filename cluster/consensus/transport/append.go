package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// maxAppendBytes limits the size of the entries in one AppendEntries request, of which two may be
// in flight. Raft itself limits only the number of entries. On a slow link, a request with large
// payloads would exceed the RPC's timeout on every retry.
const maxAppendBytes = 2 << 20

// trimEntries truncates a request to the longest prefix of its entries that fits into
// maxAppendBytes, but keeps at least one entry. It modifies args, which Raft reads again to see
// what was sent (updateLastAppended and pipelineSend in its replication.go).
func trimEntries(args *raft.AppendEntriesRequest) {
	size := 0
	for i, l := range args.Entries {
		size += len(l.Data) + len(l.Extensions)
		if size > maxAppendBytes && i > 0 {
			args.Entries = args.Entries[:i]
			return
		}
	}
}

// limitCommit caps a request's commit index at the last entry that the request proves to match the
// leader's log. That is the request's last entry, or its previous entry if it has none.
//
// The Raft algorithm requires this cap (Ongaro and Ousterhout 2014, figure 2, AppendEntries 5).
// hashicorp/raft instead caps the commit index at the end of the follower's own log. A deposed
// leader could therefore apply an entry that no other master has.
//
// A request's commit index can be beyond its last entry for two reasons:
//   - A leader that retries a failed request reads its last index before the backoff, and its
//     commit index afterwards (replicateTo in replication.go of v1.7.3).
//   - trimEntries or MaxAppendEntries has shortened the request.
func limitCommit(args *raft.AppendEntriesRequest) {
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.PrevLogEntry+uint64(len(args.Entries)))
}

// pipeline wraps the raft.AppendPipeline to one follower. Only one goroutine uses it. It changes
// three things:
//   - It limits the size of requests (see trimEntries).
//   - It drops an empty request that repeats the previous one. Raft sends such a request with its
//     commit index every 50 to 100 ms, in addition to the heartbeats. Dropping it never fakes a
//     response, because Raft's last contact time and its lease depend on the heartbeats.
//   - It sleeps for a while when it is idle, because Raft's timers for the pipeline cost an idle
//     leader more than the rest of Raft does.
type pipeline struct {
	raft.AppendPipeline
	raft           *Raft
	to             raft.ServerID
	resendInterval time.Duration // the time after which an unchanged request is sent again, or 0 to always send it
	wake           chan struct{} // interrupts the sleep of an idle pipeline

	last       emptyAppend
	lastSentAt time.Time
	lastFuture raft.AppendFuture // the future of the request in last
}

// emptyAppend is the content of an AppendEntries request without entries.
type emptyAppend struct{ term, prev, commit uint64 }

// AppendEntries implements raft.AppendPipeline.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	trimEntries(args)
	p.raft.catchUps.recordRequest(p.to, args)
	current := emptyAppend{args.Term, args.PrevLogEntry, args.LeaderCommitIndex}
	if len(args.Entries) > 0 {
		p.lastFuture = nil
		return p.AppendPipeline.AppendEntries(args, resp)
	}
	if remaining := p.resendInterval - time.Since(p.lastSentAt); p.lastFuture != nil && current == p.last && remaining > 0 {
		// Do not sleep while there are uncommitted entries, because the commit index is about to
		// change.
		if current.commit != current.prev || !p.raft.pacer.sleep(remaining, p.wake) {
			return p.lastFuture, nil
		}
	}
	f, err := p.AppendPipeline.AppendEntries(args, resp)
	p.last = current
	p.lastSentAt = time.Now()
	p.lastFuture = f
	return f, err
}

// Close closes the pipeline, which unblocks any call that is waiting in it.
func (p *pipeline) Close() error {
	p.raft.mu.Lock()
	delete(p.raft.pipelines, p)
	p.raft.mu.Unlock()
	return p.AppendPipeline.Close()
}
