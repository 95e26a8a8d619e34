package snapshots

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore"
)

// Installs decides which snapshots of other masters this one needs, and ends the node
// when they cannot help: it implements transport.Replica.
type Installs struct {
	Raft        *raft.Raft
	Store       *logstore.Store
	Dir         *datadir.Dir
	MustKeepLog func(upTo uint64) bool // whether a snapshot would replace committed entries by others
	Fatal       func(*fault.Error)

	IsAhead func(index, term uint64) bool

	installed, skipped atomic.Uint64 // for Status

	mu                          sync.Mutex
	stalledAt                   uint64    // applied when a snapshot was last refused
	firstRejected, lastRejected time.Time // the first and the last one refused there
	rejections                  int       // how many were refused there
}

const (
	// maxUselessSnapshots are refused without any progress, over minStallDuration at least and none
	// later than maxRejectionGap after the one before, until the node restarts: the leader
	// takes this log for one that only a snapshot can continue. Copies that were late
	// come all at once.
	maxUselessSnapshots = 3
	minStallDuration    = 10 * time.Second
	maxRejectionGap     = 10 * time.Minute
)

// Counts returns how many snapshots were installed, and how many were not needed.
func (i *Installs) Counts() (installed, skipped uint64) { return i.installed.Load(), i.skipped.Load() }

// Has implements transport.Replica. What Raft calls applied is on its way to the
// table, and leaves it no more.
func (i *Installs) Has(index uint64) bool { return index <= i.Raft.AppliedIndex() }

// Compacted implements transport.Replica.
func (i *Installs) Compacted(index uint64) (end, term uint64) {
	if first, err := i.Store.FirstIndex(); err != nil || first != 0 && first <= index {
		return 0, 0
	}
	s := peers.NewestSnapshot(i.Raft)
	return s.Index, s.Term
}

// Keeps implements transport.Replica.
func (i *Installs) Keeps(index uint64) bool { return i.MustKeepLog(index) }

// Contradicts implements transport.Replica.
func (i *Installs) Contradicts(index, term uint64) bool { return i.IsAhead(index, term) }

// Installed implements transport.Replica. The library keeps the end of a log that it
// has deleted (rpcInstallSnapshot in raft.go of v1.7.3 sets all but the last log entry):
// if that was not before the snapshot's, it finds nothing to continue until it starts
// anew.
func (i *Installs) Installed(index uint64) {
	i.installed.Add(1)
	if last := peers.LastLogIndex(i.Raft); last >= index {
		i.Fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("a snapshot up to entry %d replaced a log that went on to %d with entries of other terms: restart this node", index, last)})
	}
}

// Skipped implements transport.Replica.
func (i *Installs) Skipped(index uint64, inLog bool) {
	i.skipped.Add(1)
	if !inLog { // else the leader goes on from there
		i.recordRejection(index, i.Raft.AppliedIndex(), time.Now())
	}
}

// Spool implements transport.Replica.
func (i *Installs) Spool() (transport.Spool, error) { return i.Dir.Spool() }

// recordRejection counts a snapshot up to index that brings nothing.
func (i *Installs) recordRejection(index, applied uint64, now time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.rejections == 0 || i.stalledAt != applied || now.Sub(i.lastRejected) > maxRejectionGap {
		i.stalledAt, i.firstRejected, i.rejections = applied, now, 0
	}
	i.lastRejected = now
	i.rejections++
	if i.rejections >= maxUselessSnapshots && now.Sub(i.firstRejected) >= minStallDuration {
		i.rejections = 0
		i.Fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("%d snapshots up to entry %d came, entry %d is applied and nothing follows it: restart this node, and if it ends so again, remove it and re-add it with --rejoin",
			maxUselessSnapshots, index, applied)})
	}
}
