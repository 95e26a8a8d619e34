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

// A master's own snapshots of a large state are local: they refer to tasks that are already in
// spill files, and those files are hard-linked into the snapshot's directory. A local snapshot is
// never sent to another master. Below the level feature.PackedStorage, all snapshots are full,
// because an older version may have to start from the directory.

// MinLocalBytes is how much data a local snapshot must be able to refer to for it to be worthwhile.
const MinLocalBytes = 4 << 20

// isLocal reports whether a snapshot's file begins with the header of a local snapshot. The header
// is in a zstd frame, like all snapshots, so that an older version can tell that a newer version
// has written the file.
func isLocal(r *bufio.Reader) bool {
	return slices.ContainsFunc(fsm.LocalHeaders[:], func(header string) bool {
		want := appendRawFrame(nil, []byte(header))
		head, _ := r.Peek(len(want))
		return bytes.Equal(head, want)
	})
}

// LocalWriter writes local snapshots, one at a time.
type LocalWriter struct {
	Store    *spill.Store // receives the blocks that are only in memory
	MinBytes int64
	Log      *slog.Logger
	LowDisk  func() bool

	sealRequested       atomic.Bool                  // seal the active spill files before the next snapshot, so that they can be deleted
	verifyAllDiskCopies atomic.Bool                  // read back the disk copies of all blocks in memory, instead of a fraction
	linksUnsupported    atomic.Bool                  // the file system does not support hard links
	lastWasLocal        atomic.Bool                  // the last snapshot was local
	sweepRequest        atomic.Pointer[SweepRequest] // the request for the next snapshot, or nil

	sequenceNumber uint32 // counts the local snapshots
	forceFull      bool   // a piece could not be moved out of an unlinked file, so the next snapshot must be full
}

// SealIfRequested seals the active spill files if the next snapshot is going to sweep them. No
// entry may be applied and no snapshot written during the call.
func (l *LocalWriter) SealIfRequested(spills *spill.Store) {
	if l != nil && l.sealRequested.Swap(false) {
		spills.Seal()
		l.Store.Seal()
	}
}

// ShouldWriteLocal reports whether s should be written as a local snapshot.
func (l *LocalWriter) ShouldWriteLocal(s *fsm.Snapshot) bool {
	return l.canWriteLocal(s.Level()) && !l.forceFull && s.LocalBytes() >= l.MinBytes
}

// canWriteLocal reports whether snapshots at a feature level can be local. Any goroutine may call
// it.
func (l *LocalWriter) canWriteLocal(level uint32) bool {
	return l != nil && !l.linksUnsupported.Load() && level >= feature.PackedStorage
}

// prepareForFull is called instead of write when a snapshot is written in full. Like write, it
// relocates pieces out of sparse files, so that a few blocks do not keep large files alive.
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

// rawHeaderWriter is a compressor that stores the first write in an uncompressed frame of its own,
// where isLocal can recognize it.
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

// LocalSnapshot is an open local snapshot. Its bytes are useless without the linked files, so read
// it with ReadState or Whole.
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
	dir *datadir.Dir // nil if no later snapshot will be taken of the restored state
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

// runConcurrently implements fsm.Spill.Beside. It runs both functions concurrently, and waits for
// both.
func runConcurrently(background, foreground func()) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(background)
	foreground()
}
