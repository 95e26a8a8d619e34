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

// Raft wants to know how large a snapshot is before it sends it. So a large local one is made whole
// twice: first to count the bytes, then on its way. Its master may have no room for a file of them.

// maxBufferedBytes is the size up to which the counted bytes stay in memory and are sent. Raft's deadline
// goes by the size, so for a table that compresses well it leaves no time to make them again.
const maxBufferedBytes = 32 << 20

// repeatedCorruptionWindow is for how long after a snapshot was taken anew damage means that this has not helped.
const repeatedCorruptionWindow = time.Hour

// stallTimeout is for how long a master may take nothing of the snapshot that it is sent; then another
// one may have its turn.
const stallTimeout = time.Minute

var (
	errStalled    = errors.New("the other master takes nothing more of the snapshot")
	ErrSuperseded = errors.New("there is a newer snapshot") // only the newest snapshot is sent
)

// Whole implements transport.LocalSnapshot: the same table, as every master can read it. One is made at
// a time, until it is closed or stalls.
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

// startExpansion begins to make the snapshot whole. What it returns holds store.sending.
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
		out.CloseWithError(errors.Join(err, second.Close())) // nil: the end
		s.handleExpansionResult(err)
	}()
	return w, nil
}

// reopen opens the snapshot's files, and the snapshot once more. It must be the newest one after that: the
// log behind another one may be cut, and Raft may have been removing its files, which is no damage.
func (l *LocalSnapshot) reopen() (*spill.Files, io.ReadCloser, error) {
	s := l.store
	_, second, err := s.FileSnapshotStore.Open(l.meta.ID)
	if errors.Is(err, fs.ErrNotExist) { // it has been replaced, or else the next Open fails too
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

// handleExpansionResult acts on how making a snapshot whole has ended, with sending held. After damage, Raft's next
// try finds a new snapshot: memory may have the tasks intact, or not need them any more. If that has not
// helped the master ends, so that one leads that can give others a copy.
func (s *Store) handleExpansionResult(err error) {
	retakenAt := s.retakenAt.Load()
	switch _, lost := errors.AsType[*fsm.SpillError](err); {
	case err == nil:
		s.retakenAt.Store(nil)
	case !lost && !errors.Is(err, fsm.ErrCorrupt):
	case retakenAt != nil && time.Since(*retakenAt) < repeatedCorruptionWindow:
		if !lost { // which says itself what to do
			err = fmt.Errorf("%w: a new one is damaged, too: check the disk, then empty this master's data directory and start it with --rejoin if other masters have the table", err)
		}
		s.fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("make a whole snapshot: %w", err)})
	default:
		s.env.log.Warn("snapshot is damaged and is taken anew", slog.Any("err", err))
		if err := s.retake(); err != nil {
			s.env.log.Warn("snapshot not taken", slog.Any("err", err))
			await.Sleep(s.env.ctx, snapshotRetryDelay)
			return
		}
		s.retakenAt.Store(new(time.Now()))
	}
}

// expandTo makes the local snapshot in r whole, compressed.
func expandTo(ctx context.Context, w io.Writer, r io.Reader, files *spill.Files) error {
	plain, closeReader, err := decompress(r)
	if err != nil {
		return err
	}
	defer closeReader()
	return compressTo(w, transferMaxRatio, func(w io.Writer) error {
		return (&fsm.Spill{Open: files.Open}).Whole(plain, await.Writer{Ctx: ctx, To: w})
	})
}

// expansionStream is a whole snapshot that is made while it is read.
type expansionStream struct {
	*io.PipeReader
	size int64
	done chan struct{}
}

// Close ends it.
func (w *expansionStream) Close() error {
	err := w.PipeReader.Close()
	<-w.done
	return err
}

// boundedBuffer counts bytes, and holds them unless there are more than most.
type boundedBuffer struct {
	size, maxSize int64
	frames        [][]byte
}

func (buf *boundedBuffer) Write(b []byte) (int, error) {
	if buf.size += int64(len(b)); buf.size <= buf.maxSize {
		buf.frames = append(buf.frames, bytes.Clone(b))
	} else {
		buf.frames = nil
	}
	return len(b), nil
}

// replay writes the bytes to w. If they are not held, anew makes them.
func (buf *boundedBuffer) replay(w io.Writer, regenerate func(io.Writer) error) error {
	if buf.size > buf.maxSize {
		var sent countingWriter
		err := regenerate(io.MultiWriter(w, &sent))
		if err == nil && int64(sent) != buf.size { // the other master would wait for the rest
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

// stallTimeoutWriter ends a pipe of which nobody reads.
type stallTimeoutWriter struct{ *io.PipeWriter }

func (w stallTimeoutWriter) Write(b []byte) (int, error) {
	t := time.AfterFunc(stallTimeout, func() { w.CloseWithError(errStalled) })
	defer t.Stop()
	return w.PipeWriter.Write(b)
}
