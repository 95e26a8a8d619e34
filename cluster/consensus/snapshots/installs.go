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

// Installs decides which snapshots from other masters this master needs, and stops the node if
// snapshots cannot bring it up to date. It implements transport.Replica.
type Installs struct {
	Raft  *raft.Raft
	Store *logstore.Store
	Dir   *datadir.Dir
	// MustKeepLog reports whether a snapshot up to the given index must be rejected, because
	// installing it could replace committed entries with different ones.
	MustKeepLog func(upTo uint64) bool
	Fatal       func(*fault.Error)

	IsAhead func(index, term uint64) bool

	// installed and skipped count the received snapshots that were installed, and those that were
	// not needed.
	installed, skipped atomic.Uint64

	mu                          sync.Mutex
	stalledIndex                uint64    // the applied index at the last rejection of a snapshot
	firstRejected, lastRejected time.Time // the times of the first and the last rejection at that index
	rejections                  int       // the number of rejections at that index
}

const (
	// maxUselessSnapshots is how many unneeded snapshots the node rejects, without applying any
	// entry in between, before it stops so that it can be restarted. Such a series of snapshots
	// means that the leader believes that it cannot send this node log entries.
	//
	// The series must span at least minStallDuration, because delayed duplicates of one snapshot
	// arrive all at once. A pause longer than maxRejectionGap starts a new series.
	maxUselessSnapshots = 3
	minStallDuration    = 10 * time.Second
	maxRejectionGap     = 10 * time.Minute
)

// Counts returns how many snapshots were installed, and how many were not needed.
func (i *Installs) Counts() (installed, skipped uint64) { return i.installed.Load(), i.skipped.Load() }

// Has implements transport.Replica. Entries that Raft counts as applied are queued for the state
// machine, and are certain to reach it.
func (i *Installs) Has(index uint64) bool { return index <= i.Raft.AppliedIndex() }

// Compacted implements transport.Replica.
func (i *Installs) Compacted(index uint64) (end, term uint64) {
	if first, err := i.Store.FirstIndex(); err != nil || (first != 0 && first <= index) {
		return 0, 0
	}
	s := peers.NewestSnapshot(i.Raft)
	return s.Index, s.Term
}

// Keeps implements transport.Replica.
func (i *Installs) Keeps(index uint64) bool { return i.MustKeepLog(index) }

// Contradicts implements transport.Replica.
func (i *Installs) Contradicts(index, term uint64) bool { return i.IsAhead(index, term) }

// Installed implements transport.Replica. It stops the node if Raft cannot continue after the
// snapshot.
//
// Installing a snapshot deletes the log, but Raft still remembers the last index of the deleted log
// (rpcInstallSnapshot in raft.go of v1.7.3 resets everything else). If that index is at or after
// the end of the snapshot, Raft cannot append to the log until it restarts.
func (i *Installs) Installed(index uint64) {
	i.installed.Add(1)
	if last := peers.LastLogIndex(i.Raft); last >= index {
		i.Fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("a snapshot up to entry %d replaced a log that went on to %d with entries of other terms: restart this node", index, last)})
	}
}

// Skipped implements transport.Replica.
func (i *Installs) Skipped(index uint64, inLog bool) {
	i.skipped.Add(1)
	// If the log has the snapshot's last entry, the leader continues with the entries after it, so
	// the rejection is harmless.
	if !inLog {
		i.recordRejection(index, i.Raft.AppliedIndex(), time.Now())
	}
}

// Spool implements transport.Replica.
func (i *Installs) Spool() (transport.Spool, error) { return i.Dir.Spool() }

// recordRejection records that an unneeded snapshot, which ends at index, was rejected. applied is
// the current applied index. It stops the node once a series of rejections at the same applied
// index has reached maxUselessSnapshots, and has lasted for at least minStallDuration.
func (i *Installs) recordRejection(index, applied uint64, now time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.rejections == 0 || i.stalledIndex != applied || now.Sub(i.lastRejected) > maxRejectionGap {
		i.stalledIndex = applied
		i.firstRejected = now
		i.rejections = 0
	}
	i.lastRejected = now
	i.rejections++
	if i.rejections >= maxUselessSnapshots && now.Sub(i.firstRejected) >= minStallDuration {
		i.rejections = 0
		i.Fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("received %d snapshots up to entry %d, but entry %d is applied and no later entry arrives: restart this node, and if it stops with this error again, remove it and re-add it with --rejoin",
			maxUselessSnapshots, index, applied)})
	}
}
