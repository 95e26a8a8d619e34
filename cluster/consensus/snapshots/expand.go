package snapshots

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
)

// This file expands a local snapshot, which refers to other files on this master, into a
// self-contained full snapshot that can be sent to another master.
//
// Raft needs the size of a snapshot before sending it, and the master may have no disk space to
// store the full snapshot. A large snapshot is therefore expanded in two passes. The first pass
// only counts the bytes, and the second produces them again while they are sent.

// maxBufferedBytes is the size up to which a full snapshot is kept in memory while its bytes are
// counted, so that it need not be produced a second time for sending. Raft's deadline for a
// transfer depends on the snapshot's size, so a large state that compresses well leaves no time to
// produce it again.
const maxBufferedBytes = 32 << 20

// repeatedCorruptionWindow is the time after retaking a snapshot during which more corruption means
// that retaking has not helped.
const repeatedCorruptionWindow = time.Hour

// stallTimeout is how long a receiving master may read nothing of a snapshot. The transfer is then
// aborted, so that a transfer to another master can start.
const stallTimeout = time.Minute

var (
	errStalled    = errors.New("the receiving master has stopped reading the snapshot")
	ErrSuperseded = errors.New("there is a newer snapshot") // only the newest snapshot is ever sent
)

// Whole implements transport.LocalSnapshot. It expands the snapshot into a full one, which every
// master can read, and returns the stream and its size. Only one expansion runs at a time, so other
// calls wait until the stream is consumed, is closed or stalls.
func (l *LocalSnapshot) Whole() (io.ReadCloser, int64, error) {
	s := l.store
	select {
	case s.expandMu <- struct{}{}:
	case <-s.env.ctx.Done():
		return nil, 0, s.env.ctx.Err()
	}
	w, err := l.startExpansion()
	if err != nil {
		s.expandMu.Unlock()
		return nil, 0, fmt.Errorf("make a whole snapshot: %w", err)
	}
	return w, w.size, nil
}

// startExpansion produces the full snapshot once to learn its size, and returns a stream from which
// it can be read. On success, the stream takes over store.expandMu and releases it when it ends.
func (l *LocalSnapshot) startExpansion() (w *expansionStream, err error) {
	s := l.store
	files, second, err := l.reopen()
	if err != nil {
		return nil, err
	}
	first := &boundedBuffer{maxSize: s.HeldBytes}
	if err := expandTo(s.env.ctx, first, l, files); err != nil {
		files.Close()
		s.handleExpansionResult(err)
		return nil, errors.Join(err, second.Close())
	}
	r, out := io.Pipe()
	w = &expansionStream{PipeReader: r, size: first.size, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		defer s.expandMu.Unlock()
		defer files.Close()
		err := first.replay(stallTimeoutWriter{out}, func(w io.Writer) error { return expandTo(s.env.ctx, w, second, files) })
		out.CloseWithError(errors.Join(err, second.Close())) // a nil error gives the reader io.EOF
		s.handleExpansionResult(err)
	}()
	return w, nil
}

// reopen opens the hard-linked files that the snapshot refers to, and a second reader of the
// snapshot itself.
//
// It returns ErrSuperseded if a newer snapshot exists by then, for two reasons. The log entries
// that follow this snapshot may have been deleted. And this snapshot's files may already be partly
// removed, which must not be mistaken for corruption.
func (l *LocalSnapshot) reopen() (*spill.Files, io.ReadCloser, error) {
	s := l.store
	_, second, err := s.FileSnapshotStore.Open(l.meta.ID)
	// Assume that the snapshot is missing because a newer one has replaced it. If its files were
	// lost instead, the next call of Open fails too.
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrSuperseded
	}
	if err != nil {
		return nil, nil, err
	}
	files := &spill.Files{Log: s.env.log}
	if err := files.OpenDir(l.Dir()); err != nil {
		return nil, nil, errors.Join(err, second.Close())
	}
	list, err := s.List()
	if err == nil && (len(list) == 0 || list[0].ID != l.meta.ID) {
		err = ErrSuperseded
	}
	if err != nil {
		files.Close()
		return nil, nil, errors.Join(err, second.Close())
	}
	return files, second, nil
}

// handleExpansionResult handles the result of converting a local snapshot into a full one for
// another master. The caller holds expandMu.
//
// If the snapshot was corrupt, it takes a new one for Raft's next attempt, because the damaged
// tasks may be intact in memory, or no longer needed. If the new snapshot is corrupt too, it stops
// this master, so that a master that can send snapshots becomes the leader.
func (s *Store) handleExpansionResult(err error) {
	retakenAt := s.retakenAt.Load()
	switch _, lost := errors.AsType[*fsm.SpillError](err); {
	case err == nil:
		s.retakenAt.Store(nil)
	case !lost && !errors.Is(err, fsm.ErrCorrupt):
	case retakenAt != nil && time.Since(*retakenAt) < repeatedCorruptionWindow:
		// Add advice for the operator, unless the error is a SpillError, whose text already
		// includes advice.
		if !lost {
			err = fmt.Errorf("%w: a new snapshot is damaged too: check the disk, then empty this master's data directory and start it with --rejoin if other masters have the state", err)
		}
		s.fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("make a whole snapshot: %w", err)})
	default:
		s.env.log.Warn("snapshot is damaged, taking a new one", slog.Any("err", err))
		if err := s.replaceCorruptSnapshot(); err != nil {
			s.env.log.Warn("failed to take snapshot", slog.Any("err", err))
			await.Sleep(s.env.ctx, snapshotRetryDelay)
			return
		}
		s.retakenAt.Store(new(time.Now()))
	}
}

// expandTo reads a local snapshot from r, and writes the compressed full snapshot to w.
func expandTo(ctx context.Context, w io.Writer, r io.Reader, files *spill.Files) error {
	plain, closeReader, err := decompress(r)
	if err != nil {
		return err
	}
	defer closeReader()
	return compressTo(w, transferMaxCompressedPercent, func(w io.Writer) error {
		return (&fsm.Spill{Open: files.Open}).Whole(plain, await.Writer{Ctx: ctx, To: w})
	})
}

// expansionStream is a full snapshot that is produced as it is read.
type expansionStream struct {
	*io.PipeReader
	size int64
	done chan struct{}
}

// Close stops the goroutine that produces the snapshot, and waits until it has exited.
func (w *expansionStream) Close() error {
	err := w.PipeReader.Close()
	<-w.done
	return err
}

// boundedBuffer is a writer that counts bytes, and buffers them unless there are more than maxSize.
type boundedBuffer struct {
	size, maxSize int64
	frames        [][]byte
}

func (buf *boundedBuffer) Write(b []byte) (int, error) {
	buf.size += int64(len(b))
	if buf.size <= buf.maxSize {
		buf.frames = append(buf.frames, bytes.Clone(b))
	} else {
		buf.frames = nil
	}
	return len(b), nil
}

// replay writes to w the bytes that were written to buf. If there were too many to buffer, it calls
// regenerate to produce them again.
func (buf *boundedBuffer) replay(w io.Writer, regenerate func(io.Writer) error) error {
	if buf.size > buf.maxSize {
		var sent countingWriter
		err := regenerate(io.MultiWriter(w, &sent))
		if err == nil && int64(sent) != buf.size { // the receiver would wait forever for missing bytes
			err = fmt.Errorf("the snapshot has %d bytes, and had %d before", sent, buf.size)
		}
		return err
	}
	for _, frame := range buf.frames {
		if _, err := w.Write(frame); err != nil {
			return err
		}
	}
	return nil
}

// countingWriter counts bytes.
type countingWriter int64

func (c *countingWriter) Write(b []byte) (int, error) {
	*c += countingWriter(len(b))
	return len(b), nil
}

// stallTimeoutWriter closes its pipe with errStalled if a write blocks for stallTimeout.
type stallTimeoutWriter struct{ *io.PipeWriter }

func (w stallTimeoutWriter) Write(b []byte) (int, error) {
	t := time.AfterFunc(stallTimeout, func() { w.CloseWithError(errStalled) })
	defer t.Stop()
	return w.PipeWriter.Write(b)
}
