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

// maxHeldBytes is the size up to which the counted bytes stay in memory and are sent. Raft's deadline
// goes by the size, so for a table that compresses well it leaves no time to make them again.
const maxHeldBytes = 32 << 20

// sameDamage is for how long after a snapshot was taken anew damage means that this has not helped.
const sameDamage = time.Hour

// stallLimit is for how long a master may take nothing of the snapshot that it is sent; then another
// one may have its turn.
const stallLimit = time.Minute

var (
	errStalled    = errors.New("the other master takes nothing more of the snapshot")
	ErrSuperseded = errors.New("there is a newer snapshot") // only the newest snapshot is sent
)

// Whole implements transport.LocalSnapshot: the same table, as every master can read it. One is made at
// a time, until it is closed or stalls.
func (l *LocalSnapshot) Whole() (io.ReadCloser, int64, error) {
	s := l.store
	select {
	case s.sending <- struct{}{}:
	case <-s.own.ctx.Done():
		return nil, 0, s.own.ctx.Err()
	}
	w, err := l.stream()
	if err != nil {
		s.sending.Unlock()
		return nil, 0, fmt.Errorf("make a whole snapshot: %w", err)
	}
	return w, w.size, nil
}

// stream begins to make the snapshot whole. What it returns holds store.sending.
func (l *LocalSnapshot) stream() (w *wholeStream, err error) {
	s := l.store
	files, again, err := l.reopen()
	if err != nil {
		return nil, err
	}
	first := &holdingWriter{most: s.HeldBytes}
	if err := writeWhole(s.own.ctx, first, l, files); err != nil {
		files.Close()
		s.madeWhole(err)
		return nil, errors.Join(err, again.Close())
	}
	r, out := io.Pipe()
	w = &wholeStream{PipeReader: r, size: first.size, done: make(chan struct{})}
	go func() {
		defer close(w.done)
		defer s.sending.Unlock()
		defer files.Close()
		err := first.repeat(impatient{out}, func(w io.Writer) error { return writeWhole(s.own.ctx, w, again, files) })
		out.CloseWithError(errors.Join(err, again.Close())) // nil: the end
		s.madeWhole(err)
	}()
	return w, nil
}

// reopen opens the snapshot's files, and the snapshot once more. It must be the newest one after that: the
// log behind another one may be cut, and Raft may have been removing its files, which is no damage.
func (l *LocalSnapshot) reopen() (*spill.Files, io.ReadCloser, error) {
	s := l.store
	_, again, err := s.FileSnapshotStore.Open(l.meta.ID)
	if errors.Is(err, fs.ErrNotExist) { // it has been replaced, or else the next Open fails too
		err = ErrSuperseded
	}
	if err != nil {
		return nil, nil, err
	}
	files := &spill.Files{Log: s.own.log}
	if err := files.OpenDir(l.Dir()); err != nil {
		return nil, nil, errors.Join(err, again.Close())
	}
	list, err := s.List()
	if err == nil && (len(list) == 0 || list[0].ID != l.meta.ID) {
		err = ErrSuperseded
	}
	if err != nil {
		files.Close()
		return nil, nil, errors.Join(err, again.Close())
	}
	return files, again, nil
}

// madeWhole acts on how making a snapshot whole has ended, with sending held. After damage, Raft's next
// try finds a new snapshot: memory may have the tasks intact, or not need them any more. If that has not
// helped the master ends, so that one leads that can give others a copy.
func (s *Store) madeWhole(err error) {
	renewed := s.renewed.Load()
	switch _, lost := errors.AsType[*fsm.SpillError](err); {
	case err == nil:
		s.renewed.Store(nil)
	case !lost && !errors.Is(err, fsm.ErrCorrupt):
	case renewed != nil && time.Since(*renewed) < sameDamage:
		if !lost { // which says itself what to do
			err = fmt.Errorf("%w: a new one is damaged, too: check the disk, then empty this master's data directory and start it with --rejoin if other masters have the table", err)
		}
		s.fatal(&fault.Error{Kind: fault.Disk, Err: fmt.Errorf("make a whole snapshot: %w", err)})
	default:
		s.own.log.Warn("snapshot is damaged and is taken anew", slog.Any("err", err))
		if err := s.renew(); err != nil {
			s.own.log.Warn("snapshot not taken", slog.Any("err", err))
			await.Sleep(s.own.ctx, snapshotRetry)
			return
		}
		s.renewed.Store(new(time.Now()))
	}
}

// writeWhole makes the local snapshot in r whole, compressed.
func writeWhole(ctx context.Context, w io.Writer, r io.Reader, files *spill.Files) error {
	plain, end, err := decompress(r)
	if err != nil {
		return err
	}
	defer end()
	return compressTo(w, forOthers, func(w io.Writer) error {
		return (&fsm.Spill{Open: files.Open}).Whole(plain, await.Writer{Ctx: ctx, To: w})
	})
}

// wholeStream is a whole snapshot that is made while it is read.
type wholeStream struct {
	*io.PipeReader
	size int64
	done chan struct{}
}

// Close ends it.
func (w *wholeStream) Close() error {
	err := w.PipeReader.Close()
	<-w.done
	return err
}

// holdingWriter counts bytes, and holds them unless there are more than most.
type holdingWriter struct {
	size, most int64
	frames     [][]byte
}

func (h *holdingWriter) Write(b []byte) (int, error) {
	if h.size += int64(len(b)); h.size <= h.most {
		h.frames = append(h.frames, bytes.Clone(b))
	} else {
		h.frames = nil
	}
	return len(b), nil
}

// repeat writes the bytes to w. If they are not held, anew makes them.
func (h *holdingWriter) repeat(w io.Writer, anew func(io.Writer) error) error {
	if h.size > h.most {
		var sent countingWriter
		err := anew(io.MultiWriter(w, &sent))
		if err == nil && int64(sent) != h.size { // the other master would wait for the rest
			err = fmt.Errorf("the snapshot has %d bytes, and had %d before", sent, h.size)
		}
		return err
	}
	for _, frame := range h.frames {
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

// impatient ends a pipe of which nobody reads.
type impatient struct{ *io.PipeWriter }

func (w impatient) Write(b []byte) (int, error) {
	t := time.AfterFunc(stallLimit, func() { w.CloseWithError(errStalled) })
	defer t.Stop()
	return w.PipeWriter.Write(b)
}
