package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// maxAppendBytes bounds the entries of one AppendEntries, of which two may be on
// their way: Raft itself only counts entries, and those of large payloads would
// take a slow link longer than the time-out of the call, for ever.
const maxAppendBytes = 2 << 20

// trimEntries cuts a request to the longest prefix of its entries within maxAppendBytes,
// one at least. Raft reads the same request again to see what it has sent
// (updateLastAppended and pipelineSend in its replication.go).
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

// limitCommit lets a request commit no more than it vouches for: the entries that it brings
// and the one before them. The library takes min(commit index, last entry of its own
// log), where Raft has the index of the last new entry (Ongaro and Ousterhout 2014,
// figure 2, AppendEntries 5): a deposed leader then applies the entry that it alone
// has. A leader sends such a request when it waits to repeat a failed one: it has read
// its last index before, and reads its commit index afterwards (replicateTo in
// replication.go of v1.7.3); entries that trim or MaxAppendEntries cut are another way.
func limitCommit(args *raft.AppendEntriesRequest) {
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.PrevLogEntry+uint64(len(args.Entries)))
}

// pipeline is Raft's pipeline to one follower; one goroutine uses it. It trims requests
// and leaves out those that say again what was said last: Raft repeats its commit index
// every 50 to 100 ms, beside the heartbeats. Contact and lease rest on those, so
// nothing is taken for an answer that was none. A pipeline that has nothing more to say
// rests a while, since its timers cost an idle leader more than the rest of Raft.
type pipeline struct {
	raft.AppendPipeline
	raft           *Raft
	to             raft.ServerID
	resendInterval time.Duration // an unchanged request goes out again after this; 0: always
	wake           chan struct{} // ends the rest

	last       emptyAppend
	lastSentAt time.Time
	lastFuture raft.AppendFuture // of the request that said it
}

// emptyAppend is what an AppendEntries without entries says.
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
		// With entries that are not committed, the commit index is about to change.
		if current.commit != current.prev || !p.raft.pacer.sleep(remaining, p.wake) {
			return p.lastFuture, nil
		}
	}
	f, err := p.AppendPipeline.AppendEntries(args, resp)
	p.last, p.lastSentAt, p.lastFuture = current, time.Now(), f
	return f, err
}

// Close ends the pipeline, and the wait of a call in it.
func (p *pipeline) Close() error {
	p.raft.mu.Lock()
	delete(p.raft.pipelines, p)
	p.raft.mu.Unlock()
	return p.AppendPipeline.Close()
}
