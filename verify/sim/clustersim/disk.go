package clustersim

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// disk simulates the disk of one master process, on top of real files in memory. Writes take
// virtual time. The disk can hang, fail and be full, and it tracks the data that a power cut would
// lose.
type disk struct {
	dir         string
	dead        chan struct{} // closed when its process exits
	rng         *rand.Rand    // guarded by mu
	maxSyncTime time.Duration

	onHangTooLong func() // called if the process survives a write that has hung for more than maxHangTime

	mu        sync.Mutex
	hangUntil time.Time     // writes that start before this time wait until then
	delay     time.Duration // added to every durable write
	hasHung   bool          // the disk has hung at some time
	broken    bool          // every write fails
	full      bool          // every write fails, and no space is free
	low       bool          // no space is free, but writes succeed
	flipped   bool          // a bit of the log is flipped
	unsynced  []unsyncedWrite
	// hasDurableDir is set once the directory that durableDir names holds the log's synced
	// directory entries.
	hasDurableDir  bool
	lostDirEntries bool // a power cut has lost unsynced directory entries
}

// unsyncedWrite records a write that is not durable yet, with the bytes that it overwrote.
type unsyncedWrite struct {
	file   os.FileInfo
	offset int64
	old    []byte
}

func newDisk(dir string, rng *rand.Rand, maxSyncTime time.Duration) *disk {
	return &disk{dir: dir, dead: make(chan struct{}), rng: rng, maxSyncTime: maxSyncTime}
}

// maxHangTime is how long a process may wait for a hung disk before it must exit. It is half a
// minute, plus the time to notice.
const maxHangTime = 33 * time.Second

// beforeWrite runs before every durable write, and injects the disk's delays and errors.
func (d *disk) beforeWrite() error {
	d.mu.Lock()
	wait := max(time.Until(d.hangUntil), 0) + d.delay
	d.mu.Unlock()
	d.sleep(wait)
	if d.isDead() {
		return nil
	}
	if wait > maxHangTime {
		d.onHangTooLong()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.full:
		return &os.PathError{Op: "write", Path: d.dir, Err: syscall.ENOSPC}
	case d.broken:
		return &os.PathError{Op: "write", Path: d.dir, Err: syscall.EIO}
	}
	return nil
}

// waitForSync simulates the duration of a sync.
func (d *disk) waitForSync() {
	d.mu.Lock()
	wait := max(time.Until(d.hangUntil), time.Duration(d.rng.Int64N(int64(d.maxSyncTime)+1)))
	d.mu.Unlock()
	d.sleep(wait)
}

// sleep waits for the given time, or until the process exits.
func (d *disk) sleep(wait time.Duration) {
	if wait <= 0 {
		return
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C:
	case <-d.dead:
	}
}

// isDead reports whether the process has exited. Its goroutines may still run, but they have no
// effect, because the disk has been copied.
func (d *disk) isDead() bool {
	select {
	case <-d.dead:
		return true
	default:
		return false
	}
}

// durableDir returns the directory that holds the durable directory entries of the log. They are
// hard links, so they include files that were renamed or removed after the last sync.
func (d *disk) durableDir() string { return d.dir + ".durable" }

// SyncingNames implements wal.Disk. When it returns nil, the directory's entries are durable.
func (d *disk) SyncingNames(dir string) error {
	d.waitForSync()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isDead() {
		return nil
	}
	return d.syncDirLocked(dir)
}

// syncDirLocked records the current entries of dir as durable. The caller must hold d.mu.
func (d *disk) syncDirLocked(dir string) error {
	err := errors.Join(os.RemoveAll(d.durableDir()), os.Mkdir(d.durableDir(), 0o700))
	files, listErr := os.ReadDir(dir)
	err = errors.Join(err, listErr)
	for _, f := range files {
		linkErr := os.Link(filepath.Join(dir, f.Name()), filepath.Join(d.durableDir(), f.Name()))
		if !errors.Is(linkErr, os.ErrNotExist) { // a spare file may have just been renamed or recreated
			err = errors.Join(err, linkErr)
		}
	}
	d.hasDurableDir = err == nil
	return err
}

// Writing implements wal.Disk.
func (d *disk) Writing(f *os.File, b []byte, at int64) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	old := make([]byte, len(b))
	if _, err := f.ReadAt(old, at); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unsynced = append(d.unsynced, unsyncedWrite{info, at, old})
	if d.hasDurableDir || d.isDead() {
		return nil
	}
	return d.syncDirLocked(filepath.Dir(f.Name())) // the entries with which the log was opened are durable
}

// Syncing implements wal.Disk. When it returns nil, the file is durable.
func (d *disk) Syncing(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	d.waitForSync()
	d.mu.Lock()
	defer d.mu.Unlock()
	keep := d.unsynced[:0]
	for _, p := range d.unsynced {
		if !os.SameFile(p.file, info) {
			keep = append(keep, p)
		}
	}
	d.unsynced = keep
	return nil
}

// space returns the free space that the disk reports.
func (d *disk) space() (datadir.Space, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := datadir.Space{Free: 100 << 30, Total: 200 << 30}
	if d.low || d.full {
		s.Free = 1 << 20
	}
	return s, nil
}

func (d *disk) update(change func(d *disk)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(d)
}

// copyTo copies the contents of the disk to another directory. With powerCut, each unsynced write
// is kept, lost or torn. The unsynced directory entries are either all kept or all lost, as in a
// journaling file system. It reports whether a write was lost.
func (d *disk) copyTo(to string, powerCut bool) (lost bool, err error) {
	if err := errors.Join(os.CopyFS(to, persistentFiles{os.DirFS(d.dir)}), copyRaftDB(d.dir, to)); err != nil {
		return false, fmt.Errorf("copy the disk: %w", err)
	}
	if !powerCut {
		return false, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	log := filepath.Join(d.dir, "wal")
	if d.hasDurableDir && d.rng.IntN(2) == 0 {
		d.lostDirEntries = !haveSameEntries(log, d.durableDir())
		log = d.durableDir()
		copiedLog := filepath.Join(to, "wal")
		if err := errors.Join(os.RemoveAll(copiedLog), os.CopyFS(copiedLog, os.DirFS(log))); err != nil {
			return false, fmt.Errorf("go back to the durable names: %w", err)
		}
	}
	for _, p := range slices.Backward(d.unsynced) { // newest first, because writes may overlap
		from := 0 // the write is lost from this offset on
		switch d.rng.IntN(10) {
		case 0:
			continue
		case 1, 2:
			from = d.rng.IntN(len(p.old))
		}
		if err := revertWrite(log, to, p, from); err != nil {
			return lost, err
		}
		lost = true
	}
	return lost, nil
}

// raftDBName is the file that holds the term and the vote. It is a sparse file of 16 MiB, in which
// only the first pages have data.
const raftDBName = "raft.db"

// copyRaftDB copies the file raftDBName, if it exists, and keeps it sparse.
func copyRaftDB(from, to string) error {
	f, err := os.Open(filepath.Join(from, raftDBName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	pages, err := io.ReadAll(io.LimitReader(f, 32*int64(os.Getpagesize())))
	path := filepath.Join(to, raftDBName)
	return errors.Join(err, os.WriteFile(path, pages, 0o600), os.Truncate(path, info.Size()))
}

// haveSameEntries reports whether two directories contain the same names.
func haveSameEntries(a, b string) bool {
	x, err := os.ReadDir(a)
	y, err2 := os.ReadDir(b)
	return err == nil && err2 == nil && slices.EqualFunc(x, y, func(a, b os.DirEntry) bool { return a.Name() == b.Name() })
}

// revertWrite restores the bytes that a write overwrote, starting at the offset from within the
// write, in the copy of a log.
func revertWrite(log, to string, p unsyncedWrite, from int) error {
	files, err := filepath.Glob(filepath.Join(log, "*.wal"))
	if err != nil {
		return err
	}
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil {
			return err
		}
		if !os.SameFile(info, p.file) {
			continue
		}
		f, err := os.OpenFile(filepath.Join(to, "wal", filepath.Base(name)), os.O_RDWR, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(p.old[from:], p.offset+int64(from))
		return errors.Join(err, f.Close())
	}
	return nil // the file no longer exists, so there is nothing to revert
}

// isFaulty reports whether the disk gives its master a valid reason to exit.
func (d *disk) isFaulty() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.broken || d.full || d.flipped || d.hasHung
}

// persistentFiles is a view of a master's directory without its temporary files, which the master
// may remove during a copy. It also omits raftDBName, which copyRaftDB copies.
type persistentFiles struct{ fs.FS }

// ReadDir implements fs.ReadDirFS.
func (l persistentFiles) ReadDir(name string) ([]fs.DirEntry, error) {
	list, err := fs.ReadDir(l.FS, name)
	return slices.DeleteFunc(list, func(e fs.DirEntry) bool {
		spare := name == "wal" && filepath.Ext(e.Name()) != ".wal"
		return spare || (e.Name() == raftDBName && name == ".") || strings.HasPrefix(e.Name(), datadir.SpoolPrefix)
	}), err
}
