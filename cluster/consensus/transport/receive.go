package transport

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"
)

// Spool is a temporary file that stores an incoming snapshot until it is complete.
type Spool interface {
	io.ReadWriteSeeker
	io.Closer
}

// incomingSnapshot represents a snapshot that is being received. Two snapshots are told apart by
// comparing their pointers, because they may have the same term.
type incomingSnapshot struct{ term uint64 }

// spooledSnapshot is a snapshot that has been received completely.
type spooledSnapshot struct {
	// rpc is the InstallSnapshot request. Its Reader has been replaced by the spool file.
	rpc   raft.RPC
	spool Spool
}

var errSuperseded = errors.New("a newer snapshot has superseded this one")

// receiveSnapshot spools a snapshot in the background, and delivers it to Raft once it is complete.
// The library would read it from the connection in its main loop, without a timeout, and handle no
// other RPCs in the meantime. If the sender's machine lost power, this master could not vote until
// TCP timed out minutes later. Only the latest snapshot of the highest term is received, because
// its leader has abandoned the earlier ones.
//
// Only deliverLoop calls receiveSnapshot. Nothing waits for the goroutine, which may block on a
// hung disk, and otherwise ends with the connection.
func (r *Raft) receiveSnapshot(rpc raft.RPC, args *raft.InstallSnapshotRequest, replica Replica) {
	incoming := &incomingSnapshot{args.Term}
	if previous := r.newestIncoming.Load(); previous == nil || previous.term <= incoming.term {
		r.newestIncoming.Store(incoming)
	}
	r.stream.port.incomingSnapshots.Add(1)
	go func() {
		defer r.stream.port.incomingSnapshots.Add(-1)
		from := rpc.Reader
		err := r.spoolSnapshot(&rpc, args.Size, incoming, replica)
		if err != nil {
			err = fmt.Errorf("receive the snapshot up to entry %d: %w", args.LastLogIndex, err)
			r.stream.port.log.Warn("failed to receive snapshot", slog.Any("err", err))
			// drain the snapshot, because the next request on the connection follows it
			_, _ = io.Copy(io.Discard, from)
			rpc.Respond(nil, err)
		}
	}()
}

// spoolSnapshot writes a snapshot of the given size to a spool, and then passes it to deliverLoop.
func (r *Raft) spoolSnapshot(rpc *raft.RPC, size int64, incoming *incomingSnapshot, replica Replica) error {
	if r.newestIncoming.Load() != incoming {
		return errSuperseded
	}
	spool, err := replica.Spool()
	if err != nil {
		return err
	}
	if err := r.copyToSpool(spool, rpc.Reader, size, incoming); err != nil {
		return errors.Join(err, spool.Close())
	}
	rpc.Reader = spool
	select {
	case r.spooled <- spooledSnapshot{*rpc, spool}:
		return nil
	case <-r.done:
		return errors.Join(ErrClosed, spool.Close())
	}
}

// copyToSpool copies a snapshot of the given size to spool, and rewinds the spool. It fails with
// errSuperseded if a newer snapshot begins to arrive.
func (r *Raft) copyToSpool(spool Spool, from io.Reader, size int64, incoming *incomingSnapshot) error {
	n, err := io.Copy(writerFunc(func(b []byte) (int, error) {
		if r.newestIncoming.Load() != incoming {
			return 0, errSuperseded
		}
		return spool.Write(b)
	}), from)
	switch {
	case err != nil:
		return err
	case n != size:
		return fmt.Errorf("the snapshot ends after %d of %d bytes", n, size)
	case r.newestIncoming.Load() != incoming:
		return errSuperseded
	}
	_, err = spool.Seek(0, io.SeekStart)
	return err
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
