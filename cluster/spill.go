package cluster

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
)

// newSpillFactory returns what gives each new table a Spill: packed tasks go to this master's data
// directory, also while the disk is low. The tables share a store, since a store keeps its last file. The
// node does not survive what a table cannot read back, whoever asked for it.
func (n *Node) newSpillFactory() func() *fsm.Spill {
	n.spills = n.newSpillStore()
	onLost := func(err *fsm.SpillError) { n.crash(&fault.Error{Kind: fault.Disk, Err: err}) }
	var rejectedBytes atomic.Int64 // bytes since the last piece that was kept
	keep := func(b []byte) io.ReaderAt {
		piece := n.spills.Keep(b)
		if piece != nil {
			rejectedBytes.Store(0)
		} else if rejectedBytes.Add(int64(len(b))) > maxRejectedSpillBytes && n.memory.LowNow() {
			n.crash(&fault.Error{Kind: fault.Disk, Err: errSpillNoSpace})
		}
		return piece
	}
	return func() *fsm.Spill {
		return &fsm.Spill{Above: n.cfg.PayloadMemory, Keep: keep, Join: spill.Join, CacheLock: new(sync.Mutex), Lost: onLost}
	}
}

// maxRejectedSpillBytes is how many bytes of tasks may find no room on disk while memory is low. Then the master exits with
// the cause, before the kernel kills it without one.
const maxRejectedSpillBytes = 8 << 20

var errSpillNoSpace = errors.New("tasks cannot be written to the data directory and do not fit into memory: make room on its file system")

// crash ends the process at once.
func (n *Node) crash(f *fault.Error) {
	n.healer.NoteFault(f)
	if n.cfg.Crash != nil {
		n.cfg.Crash(f)
	}
	panic(f)
}

func (n *Node) newSpillStore() *spill.Store {
	return &spill.Store{Spool: n.dir.Spool, Space: n.disk.Now, Log: n.log}
}
