package snapshots

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
)

// StateWriter writes one snapshot of the table, compressed, while entries go on
// being applied.
type StateWriter struct {
	Frozen *fsm.Snapshot
	Local  *LocalWriter // nil: it is to be whole
	Fatal  func(*fault.Error)
	View   func(read func()) // calls read with the table's read lock held; needed if Frozen has indexes

	// AwaitHistory returns once the history that the log has produced so far no longer needs the log. After an
	// error the snapshot is discarded. nil: there is no history.
	AwaitHistory func() error
}

// Persist implements raft.FSMSnapshot.
func (f StateWriter) Persist(sink raft.SnapshotSink) error {
	own, ok := sink.(*snapshotSink)
	if !ok || f.Local == nil {
		return f.persist(sink, false)
	}
	local, order := f.Local.ShouldWriteLocal(f.Frozen), f.Local.order.Swap(nil)
	if order == nil {
		return f.persist(sink, local)
	}
	sweep := spill.NewSweep(f.Frozen.Spilled)
	defer sweep.Close()
	err := f.persist(sink, local)
	if err == nil {
		order.Left = own.store.sweepFiles(sweep, local, order.Evacuate)
	}
	return err
}

// persist uses one encoder goroutine: a snapshot must
// not take the cores from the work. A restart replays only the entries after the newest
// snapshot, so the history of earlier entries must be durable first (S33).
func (f StateWriter) persist(sink raft.SnapshotSink, local bool) error {
	write := func() error { return f.write(sink, forOneself) }
	if local {
		write = func() error { return f.Local.write(f.Frozen, sink.(*snapshotSink)) }
	} else if f.Local != nil {
		f.Local.skip(f.Frozen)
	}
	if err := write(); err != nil {
		if lost, ok := errors.AsType[*fsm.SpillError](err); ok {
			f.Fatal(&fault.Error{Kind: fault.Disk, Err: lost})
		} else if errors.Is(err, spill.ErrLost) { // the next process has it from the last snapshot and the log
			f.Fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("write snapshot: %w", err)})
		}
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	if local {
		f.writeIndexCache(sink.(*snapshotSink))
	}
	if f.AwaitHistory != nil {
		if err := f.AwaitHistory(); err != nil {
			return errors.Join(fmt.Errorf("wait for the history: %w", err), sink.Cancel())
		}
	}
	return sink.Close()
}

func (f StateWriter) write(w io.Writer, worth worth) error {
	return compressTo(w, worth, func(w io.Writer) error {
		_, err := f.Frozen.WriteTo(w)
		return err
	})
}

// Release implements raft.FSMSnapshot.
func (StateWriter) Release() {}

// ReadSnapshot builds a table from a compressed snapshot. Payloads of long queues go to spill,
// unless that is nil.
func ReadSnapshot(r io.Reader, spill *fsm.Spill) (*fsm.Machine, error) {
	plain, end, err := decompress(r)
	if err != nil {
		return nil, err
	}
	defer end()
	return spill.Restore(plain)
}
