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

// A master's own snapshots of large tables are local: they name tasks that are in files already, and
// their folder has these files, too, under second names. Nobody else gets such a snapshot. Until
// feature.PackedStorage an older version may have to start from the directory, and snapshots are whole.

// MinLocalBytes is how much a local snapshot must name to be worth it.
const MinLocalBytes = 4 << 20

// isLocal reports whether the file of a snapshot begins like a local one. That is zstd, like all
// snapshots, so that an older version reads that a newer one has written it.
func isLocal(r *bufio.Reader) bool {
	return slices.ContainsFunc(fsm.LocalHeaders[:], func(header string) bool {
		want := appendRawFrame(nil, []byte(header))
		head, _ := r.Peek(len(want))
		return bytes.Equal(head, want)
	})
}

// LocalWriter writes local snapshots, one at a time.
type LocalWriter struct {
	Store    *spill.Store // for blocks that are in memory
	MinBytes int64
	Log      *slog.Logger
	LowDisk  func() bool

	sealRequested    atomic.Bool                  // the next snapshot ends the files that are being filled, so that they can go
	checkAll         atomic.Bool                  // all such blocks are read back, not a share
	linksUnsupported atomic.Bool                  // the file system has no hard links
	lastWasLocal     atomic.Bool                  // the last snapshot was local
	sweepRequest     atomic.Pointer[SweepRequest] // for the next snapshot

	round     uint32 // counts the snapshots
	forceFull bool   // a piece could not be moved out of a file without a name: the next snapshot is whole
}

// SealIfRequested ends the files that are being filled, if the next snapshot is to sweep them. Call it while no entry
// is being applied, and no snapshot written.
func (l *LocalWriter) SealIfRequested(spills *spill.Store) {
	if l != nil && l.sealRequested.Swap(false) {
		spills.Seal()
		l.Store.Seal()
	}
}

// ShouldWriteLocal reports whether the snapshot is to be local.
func (l *LocalWriter) ShouldWriteLocal(s *fsm.Snapshot) bool {
	return l.canWriteLocal(s.Level()) && !l.forceFull && s.LocalBytes() >= l.MinBytes
}

// canWriteLocal reports whether snapshots at a feature level can be local. Any goroutine may call it.
func (l *LocalWriter) canWriteLocal(level uint32) bool {
	return l != nil && !l.linksUnsupported.Load() && level >= feature.PackedStorage
}

// prepareForFull is called for a snapshot that is whole. Like a local one, it sees to it that a few blocks do not
// keep large files.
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
	c, err := newCompressor(sink, localMaxRatio)
	if err != nil {
		return err
	}
	l.round++
	var damaged error
	_, err = s.WriteLocal(&rawHeaderWriter{compressor: c}, fsm.Local{
		Keep: l.Store.Keep, Name: links.Name, Turn: l.round, CheckAll: l.checkAll.Load(),
		Damaged: func(err error) { damaged = err },
	})
	if damaged != nil {
		l.Log.Warn("tasks were damaged on disk and are written anew", slog.Any("err", damaged))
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
		l.Log.Warn("snapshots are written whole: this file system has no hard links", slog.Any("err", err))
	}
	return err
}

// rawHeaderWriter is a compressor that leaves the first write as it is.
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

// LocalSnapshot is one that is open. What is read of it alone is of no use.
type LocalSnapshot struct {
	io.Reader
	io.Closer
	store *Store
	meta  *raft.SnapshotMeta
}

// Dir is where the snapshot's files are.
func (l *LocalSnapshot) Dir() string { return filepath.Join(l.store.path, l.meta.ID) }

// localEnv is what the files of local snapshots are opened with.
type localEnv struct {
	dir *datadir.Dir // nil: nobody makes later snapshots of the table
	ctx context.Context
	log *slog.Logger
}

// ReadState builds a table from a snapshot that a Store has opened, as it is or as Raft
// hands it on.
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
	s.Open, s.Beside, s.Prefetch = files.Open, runConcurrently, spill.Prefetch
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
	l.store.newestExclusiveBytes.Store(l.meta.Size + indexCacheBytes(l.Dir()))
	return m, nil
}

// runConcurrently implements fsm.Spill.Beside.
func runConcurrently(background, foreground func()) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(background)
	foreground()
}
