package snapshots

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// This file implements local snapshots, which a master writes for itself when the state is large. A
// local snapshot does not contain the tasks that have already been moved from memory to spill
// files. It only refers to them, and the spill files are hard-linked into the snapshot's directory.
// A local snapshot is never sent to another master as it is.
//
// While the cluster's feature level is below feature.PackedStorage, all snapshots are full
// (self-contained), because an older version may have to start from the data directory.

// MinLocalBytes is the minimum amount of task data that a snapshot must be able to leave in
// hard-linked files. With less, a self-contained snapshot is written instead.
const MinLocalBytes = 4 << 20

// isLocal reports whether r begins with the header of a local snapshot (one that refers to
// hard-linked files for its task data). Like the rest of every snapshot, the header is in a zstd
// frame, so that an older version can tell that a newer version has written the file.
func isLocal(r *bufio.Reader) bool {
	return slices.ContainsFunc(fsm.LocalHeaders[:], func(header string) bool {
		want := appendRawFrame(nil, []byte(header))
		head, _ := r.Peek(len(want))
		return bytes.Equal(head, want)
	})
}

// LocalWriter writes local snapshots, which refer to the files that already hold task data instead
// of copying that data. It writes one snapshot at a time.
type LocalWriter struct {
	// Store receives the blocks of tasks that are only in memory, so that the snapshot can refer to
	// them on disk.
	Store    *spill.Store
	MinBytes int64
	Log      *slog.Logger
	LowDisk  func() bool

	// sealRequested is set if, before the next snapshot, the spill stores must stop appending to
	// their current files, so that those files can be deleted.
	sealRequested atomic.Bool
	// verifyAllDiskCopies makes a snapshot verify the disk copy of every block of tasks that is
	// also in memory. Normally each snapshot verifies only a fraction of them.
	verifyAllDiskCopies atomic.Bool
	linksUnsupported    atomic.Bool // the file system does not support hard links
	// lastWasLocal is set if the last snapshot referred to hard-linked files, instead of being
	// self-contained.
	lastWasLocal atomic.Bool
	sweepRequest atomic.Pointer[SweepRequest] // the request for the next snapshot, or nil

	// sequenceNumber counts the snapshots that write has begun. It selects which disk copies of
	// tasks each snapshot verifies.
	sequenceNumber uint32
	// forceFull is set if the next snapshot must be self-contained, because some task data could
	// not be moved out of a file that has been unlinked.
	forceFull bool
}

// SealIfRequested makes spills and l.Store stop appending to their current files, if the next
// snapshot is going to free the unused space in those files (see SweepRequest). No entry may be
// applied and no snapshot written during the call.
func (l *LocalWriter) SealIfRequested(spills *spill.Store) {
	if l != nil && l.sealRequested.Swap(false) {
		spills.Seal()
		l.Store.Seal()
	}
}

// ShouldWriteLocal reports whether s should be written as a local snapshot, which refers to task
// data in hard-linked files, instead of as a self-contained one.
func (l *LocalWriter) ShouldWriteLocal(s *fsm.Snapshot) bool {
	return l.canWriteLocal(s.Level()) && !l.forceFull && s.LocalBytes() >= l.MinBytes
}

// canWriteLocal reports whether the given feature level and the file system allow snapshots that
// refer to hard-linked files. Any goroutine may call it.
func (l *LocalWriter) canWriteLocal(level uint32) bool {
	return l != nil && !l.linksUnsupported.Load() && level >= feature.PackedStorage
}

// prepareForFull is called instead of write when a self-contained snapshot is about to be written.
// Like write, it moves task data out of spill files that are mostly unused, so that a little live
// data does not keep large files on disk.
func (l *LocalWriter) prepareForFull(s *fsm.Snapshot) {
	l.lastWasLocal.Store(false)
	s.ForgetDiskCopies()
	for piece := range s.Spilled {
		l.Store.Gather(piece)
	}
	l.Store.Seal()
	l.forceFull = false
}

// write writes a local snapshot to the sink.
func (l *LocalWriter) write(s *fsm.Snapshot, sink *snapshotSink) error {
	links := &spill.Links{Dir: sink.dir(), Store: l.Store}
	defer links.Close()
	c, err := newCompressor(sink, localMaxCompressedPercent)
	if err != nil {
		return err
	}
	l.sequenceNumber++
	var damaged error
	_, err = s.WriteLocal(&rawHeaderWriter{compressor: c}, fsm.Local{
		Keep: l.Store.Keep, Name: links.Name, Turn: l.sequenceNumber, CheckAll: l.verifyAllDiskCopies.Load(),
		Damaged: func(err error) { damaged = err },
	})
	if damaged != nil {
		l.Log.Warn("tasks were damaged on disk and are being rewritten", slog.Any("err", damaged))
	}
	sink.linkedBytes = links.Size()
	if err == nil {
		err = c.Flush()
	}
	if err == nil {
		err = links.Sync()
	}
	l.lastWasLocal.Store(err == nil)
	switch _, ok := errors.AsType[*os.LinkError](err); {
	case !ok, errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
	case errors.Is(err, os.ErrNotExist):
		l.forceFull = true
	default:
		l.linksUnsupported.Store(true)
		l.Log.Warn("writing full snapshots because the file system has no hard links", slog.Any("err", err))
	}
	return err
}

// rawHeaderWriter is a compressor that stores the first write, the snapshot's header, in an
// uncompressed frame of its own. A reader can then recognize the header without decompressing
// anything (see isLocal).
type rawHeaderWriter struct {
	*compressor
	wroteHeader bool
}

func (h *rawHeaderWriter) Write(b []byte) (int, error) {
	if h.wroteHeader {
		return h.compressor.Write(b)
	}
	h.wroteHeader, h.rawFramesLeft = true, 1
	n, err := h.compressor.Write(b)
	return n, errors.Join(err, h.Flush())
}

// LocalSnapshot is an open snapshot that refers to task data in hard-linked files. Its own bytes
// are useless without those files, so read it with ReadState or Whole.
type LocalSnapshot struct {
	io.Reader
	io.Closer
	store *Store
	meta  *raft.SnapshotMeta
}

// Dir returns the directory of the snapshot's files.
func (l *LocalSnapshot) Dir() string { return filepath.Join(l.store.path, l.meta.ID) }

// localSnapshotDeps holds the dependencies for opening the files of local snapshots.
type localSnapshotDeps struct {
	// dir is the master's data directory. It is nil if no later snapshot will be taken of the
	// restored state.
	dir *datadir.Dir
	ctx context.Context
	log *slog.Logger
}

// ReadState restores a state machine from a snapshot that a Store has opened. r may be wrapped by
// Raft.
func ReadState(r io.ReadCloser, s *fsm.Spill) (*fsm.Machine, error) {
	source := r
	for {
		w, ok := source.(raft.ReadCloserWrapper)
		if !ok {
			break
		}
		source = w.WrappedReadCloser()
	}
	l, ok := source.(*LocalSnapshot)
	if !ok {
		return ReadSnapshot(r, s)
	}
	files := &spill.Files{Log: l.store.env.log}
	if dir := l.store.env.dir; dir != nil {
		files.Share = dir.LinkSpool
	}
	if err := files.OpenDir(l.Dir()); err != nil {
		return nil, err
	}
	defer files.Close()
	s.Open = files.Open
	s.Beside = runConcurrently
	s.Prefetch = spill.Prefetch
	defer func() { s.Open = nil }()
	m := l.readWithIndexCache(s)
	l.store.lacksIndexCache.Store(m == nil)
	if m == nil {
		var err error
		if m, err = ReadSnapshot(r, s); err != nil {
			return nil, err
		}
	}
	l.store.newestBytes.Store(l.meta.Size + files.Size())
	l.store.newestBytesWithoutLinks.Store(l.meta.Size + indexCacheBytes(l.Dir()))
	return m, nil
}

// runConcurrently implements fsm.Spill.Beside, which lets the state machine read a snapshot on two
// cores. It runs background on a new goroutine and foreground on the calling one, and waits for
// both.
func runConcurrently(background, foreground func()) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(background)
	foreground()
}
