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

// Raft needs the size of a snapshot before sending it, and the master may have no disk space for a
// full snapshot. A large local snapshot is therefore expanded twice: first to count the bytes, and
// then while it is sent.

// maxBufferedBytes is the size up to which the output of the first pass is kept in memory and sent
// from there. Raft's deadline for a transfer depends on its size, so a state that compresses well
// leaves no time for a second pass.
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

// startExpansion runs the first pass, and returns a stream of the full snapshot. On success, the
// stream takes over store.expandMu and releases it when it ends.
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

// reopen opens the snapshot's linked files, and a second reader of the snapshot. It returns
// ErrSuperseded unless the snapshot is still the newest afterwards. The log after an older snapshot
// may have been compacted, and Raft may have been removing its files, which must not be mistaken
// for corruption.
func (l *LocalSnapshot) reopen() (*spill.Files, io.ReadCloser, error) {
	s := l.store
	_, second, err := s.FileSnapshotStore.Open(l.meta.ID)
	if errors.Is(err, fs.ErrNotExist) { // Assume that a newer snapshot has replaced this one. If its files are lost instead, the next Open fails too.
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

// handleExpansionResult is called with expandMu held when an expansion has ended. After corruption,
// it takes a new snapshot for Raft's next attempt, because the tasks may be intact in memory, or no
// longer needed. If that has not helped, it stops the master, so that a master that can send
// snapshots becomes the leader.
func (s *Store) handleExpansionResult(err error) {
	retakenAt := s.retakenAt.Load()
	switch _, lost := errors.AsType[*fsm.SpillError](err); {
	case err == nil:
		s.retakenAt.Store(nil)
	case !lost && !errors.Is(err, fsm.ErrCorrupt):
	case retakenAt != nil && time.Since(*retakenAt) < repeatedCorruptionWindow:
		if !lost { // a SpillError already includes advice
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

// Close aborts the expansion, and waits for its goroutine.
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

// replay writes the same bytes to w. If they were not buffered, it calls regenerate to produce them
// again.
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
