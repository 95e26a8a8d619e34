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

// newSpillFactory returns a function that creates the fsm.Spill through which a new state machine
// moves tasks from memory to disk. The tasks are written to this master's data directory, even
// while disk space is low. All state machines share one spill store, because each store keeps its
// last file open. If the tasks cannot be read back, the node crashes, regardless of who was
// reading.
func (n *Node) newSpillFactory() func() *fsm.Spill {
	n.spills = n.newSpillStore()
	onLost := func(err *fsm.SpillError) { n.crash(&fault.Error{Kind: fault.Disk, Err: err}) }
	var failedBytes atomic.Int64 // bytes that failed to spill since the last success
	keep := func(b []byte) io.ReaderAt {
		piece := n.spills.Keep(b)
		if piece != nil {
			failedBytes.Store(0)
		} else if failedBytes.Add(int64(len(b))) > maxFailedSpillBytes && n.memory.LowNow() {
			n.crash(&fault.Error{Kind: fault.Disk, Err: errSpillNoSpace})
		}
		return piece
	}
	return func() *fsm.Spill {
		return &fsm.Spill{Above: n.cfg.PayloadMemory, Keep: keep, Join: spill.Join, CacheLock: new(sync.Mutex), Lost: onLost}
	}
}

// maxFailedSpillBytes is how many bytes of tasks may fail to spill while memory is low. Beyond
// that, the master exits with an explanation, before the kernel kills it without one.
const maxFailedSpillBytes = 8 << 20

var errSpillNoSpace = errors.New("tasks cannot be written to the data directory and do not fit into memory: free up space on its file system")

// crash records the fault and exits the process immediately. It panics if Config.Crash is nil or
// returns.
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
