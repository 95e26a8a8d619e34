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

// StateWriter is a point-in-time copy of the state, which it writes in compressed form while
// further entries are applied. It implements raft.FSMSnapshot.
type StateWriter struct {
	Frozen *fsm.Snapshot
	Local  *LocalWriter // if nil, a full snapshot is written
	Fatal  func(*fault.Error)
	// View calls read with the state's read lock held. It is needed to write the state's indexes,
	// so it must be set if Frozen.HasIndexes() is true.
	View func(read func())

	// AwaitHistory waits until the archive and the event log have durably stored what the applied
	// entries have produced, so that those entries may be deleted from the log. If it fails, the
	// snapshot is discarded. It is nil if there are no such stores.
	AwaitHistory func() error
}

// Persist implements raft.FSMSnapshot.
func (t StateWriter) Persist(sink raft.SnapshotSink) error {
	storeSink, ok := sink.(*snapshotSink)
	if !ok || t.Local == nil {
		return t.persist(sink, false)
	}
	local := t.Local.ShouldWriteLocal(t.Frozen)
	request := t.Local.sweepRequest.Swap(nil)
	if request == nil {
		return t.persist(sink, local)
	}
	sweep := spill.NewSweep(t.Frozen.Spilled)
	defer sweep.Close()
	err := t.persist(sink, local)
	if err == nil {
		request.Left = storeSink.store.sweepFiles(sweep, local, request.Evacuate)
	}
	return err
}

// persist writes the snapshot and closes the sink. It compresses in a single goroutine, so that a
// snapshot does not take cores from other work.
//
// A restart replays only the entries after the newest snapshot. Before it closes the sink, persist
// therefore waits until the archived tasks and the events of earlier entries are durable, so that
// none is lost (invariant S33).
func (t StateWriter) persist(sink raft.SnapshotSink, local bool) error {
	write := func() error { return t.write(sink, localMaxCompressedPercent) }
	if local {
		write = func() error { return t.Local.write(t.Frozen, sink.(*snapshotSink)) }
	} else if t.Local != nil {
		t.Local.prepareForFull(t.Frozen)
	}
	if err := write(); err != nil {
		if lost, ok := errors.AsType[*fsm.SpillError](err); ok {
			t.Fatal(&fault.Error{Kind: fault.Disk, Err: lost})
			// Task data on disk is lost, so stop the node. After a restart, it rebuilds that data from
			// the previous snapshot and the log.
		} else if errors.Is(err, spill.ErrLost) {
			t.Fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("write snapshot: %w", err)})
		}
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	if local {
		t.writeIndexCache(sink.(*snapshotSink))
	}
	if t.AwaitHistory != nil {
		if err := t.AwaitHistory(); err != nil {
			return errors.Join(fmt.Errorf("wait for the history: %w", err), sink.Cancel())
		}
	}
	return sink.Close()
}

func (t StateWriter) write(w io.Writer, maxRatio maxCompressedPercent) error {
	return compressTo(w, maxRatio, func(w io.Writer) error {
		_, err := t.Frozen.WriteTo(w)
		return err
	})
}

// Release implements raft.FSMSnapshot.
func (StateWriter) Release() {}

// ReadSnapshot restores a state machine from a compressed snapshot. If spill is not nil, the
// payloads of long queues are spilled to it.
func ReadSnapshot(r io.Reader, spill *fsm.Spill) (*fsm.Machine, error) {
	plain, closeReader, err := decompress(r)
	if err != nil {
		return nil, err
	}
	defer closeReader()
	return spill.Restore(plain)
}
