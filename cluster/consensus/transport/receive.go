package transport

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/raft"
)

// Spool is a file that takes a snapshot in until it is whole.
type Spool interface {
	io.ReadWriteSeeker
	io.Closer
}

// incomingSnapshot is a snapshot that comes in.
type incomingSnapshot struct{ term uint64 }

// spooledSnapshot is a snapshot that has come in whole.
type spooledSnapshot struct {
	rpc   raft.RPC // reads from spool
	spool Spool
}

var errSuperseded = errors.New("another snapshot has come after this one")

// receiveSnapshot takes a snapshot in beside Raft, which gets it when it is whole. The library
// would read it from the connection in its main loop, with no time-out, and hear no
// other master meanwhile: not its leader, and when the sender's machine has lost its
// power, not the others, which need its vote, until TCP gives the connection up after
// minutes. Only the newest one of the newest term is taken in: its leader has given up
// those before.
//
// It is called by the pump alone. Nothing waits for the goroutine: it may hang with the
// disk, and ends with the connection else.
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
			err = fmt.Errorf("take in the snapshot up to entry %d: %w", args.LastLogIndex, err)
			r.stream.port.log.Warn("snapshot not taken in", slog.Any("err", err))
			_, _ = io.Copy(io.Discard, from) // whatever comes on the connection comes behind it
			rpc.Respond(nil, err)
		}
	}()
}

// spoolSnapshot hands the pump a snapshot of a size when it is whole.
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

// copyToSpool copies a snapshot of a size into its spool, which is then read from its begin,
// unless a newer one comes.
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
