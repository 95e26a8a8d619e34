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

// disk simulates the disk of one master's process, on real files in memory: writes take virtual
// time, it can hang, fail and be full, and it knows what a power cut would lose.
type disk struct {
	dir         string
	dead        chan struct{} // closed at the end of its process
	rng         *rand.Rand    // under mu
	maxSyncTime time.Duration // a sync, at most

	onHangTooLong func() // its process goes on although a write has hung for maxHangTime

	mu             sync.Mutex
	hangUntil      time.Time     // writes that begin before wait until then
	delay          time.Duration // added to every durable write
	hasHung        bool          // it was so once
	broken         bool          // every write fails
	full           bool          // every write fails, and no space is free
	low            bool          // no space is free, but writes succeed
	flipped        bool          // a bit of the log is wrong
	unsynced       []unsyncedWrite
	hasDurableDir  bool // those that are durable are known: see durable
	lostDirEntries bool // a power cut took names away
}

// unsyncedWrite is a write that is not durable.
type unsyncedWrite struct {
	file   os.FileInfo
	offset int64
	old    []byte
}

func newDisk(dir string, rng *rand.Rand, maxSyncTime time.Duration) *disk {
	return &disk{dir: dir, dead: make(chan struct{}), rng: rng, maxSyncTime: maxSyncTime}
}

// maxHangTime is for how long a process may wait for its disk: half a minute, and a look.
const maxHangTime = 33 * time.Second

// beforeWrite is in front of every durable write.
func (d *disk) beforeWrite() error {
	d.mu.Lock()
	wait := max(time.Until(d.hangUntil), 0) + d.delay
	d.mu.Unlock()
	if d.sleep(wait); d.isDead() {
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

// waitForSync takes the time of a sync.
func (d *disk) waitForSync() {
	d.mu.Lock()
	wait := max(time.Until(d.hangUntil), time.Duration(d.rng.Int64N(int64(d.maxSyncTime)+1)))
	d.mu.Unlock()
	d.sleep(wait)
}

// sleep waits, for as long as the process runs.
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

// isDead reports whether the process has ended. Its goroutines may still run, but have no effect:
// the disk was copied.
func (d *disk) isDead() bool {
	select {
	case <-d.dead:
		return true
	default:
		return false
	}
}

// durableDir is the directory with the names that the log's files durably have: links to
// them, so that also what was renamed or removed since is there.
func (d *disk) durableDir() string { return d.dir + ".durable" }

// SyncingNames implements wal.Disk: when it returns nil, the names are durable.
func (d *disk) SyncingNames(dir string) error {
	d.waitForSync()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isDead() {
		return nil
	}
	return d.syncDirLocked(dir)
}

// syncDirLocked makes the names durable that there are now; with mu held.
func (d *disk) syncDirLocked(dir string) error {
	err := errors.Join(os.RemoveAll(d.durableDir()), os.Mkdir(d.durableDir(), 0o700))
	files, listErr := os.ReadDir(dir)
	err = errors.Join(err, listErr)
	for _, f := range files {
		linkErr := os.Link(filepath.Join(dir, f.Name()), filepath.Join(d.durableDir(), f.Name()))
		if !errors.Is(linkErr, os.ErrNotExist) { // a spare, renamed or made again just now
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
	return d.syncDirLocked(filepath.Dir(f.Name())) // those that it was opened with
}

// Syncing implements wal.Disk: when it returns nil, the file is durable.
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

// copyTo copies the contents of the disk to another directory. After a power cut, each write that
// was not synced is there, lost, or there in part; of the names that were not synced all are there
// or none, as with a journal. It reports whether something was lost.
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
	for i := len(d.unsynced) - 1; i >= 0; i-- { // the newest first: older ones are under it
		p := d.unsynced[i]
		from := 0 // of the write, what is lost from here on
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

// raftDBName is the file with the term and the vote. It has 16 MiB, of which all but the first pages are a hole.
const raftDBName = "raft.db"

// copyRaftDB copies that file, if there is one, without filling the hole.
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

// haveSameEntries reports whether two directories list the same.
func haveSameEntries(a, b string) bool {
	x, err := os.ReadDir(a)
	y, err2 := os.ReadDir(b)
	return err == nil && err2 == nil && slices.EqualFunc(x, y, func(a, b os.DirEntry) bool { return a.Name() == b.Name() })
}

// revertWrite puts back, in the copy of a log, what was there before a write.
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
	return nil // the file is gone, and what it held with it
}

// isFaulty reports whether this disk is a valid reason for a master to end.
func (d *disk) isFaulty() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.broken || d.full || d.flipped || d.hasHung
}

// persistentFiles is a master's directory without the files that it removes when it ends, as it
// may do while they are copied, and without the file of copyRaftDB.
type persistentFiles struct{ fs.FS }

// ReadDir implements fs.ReadDirFS.
func (l persistentFiles) ReadDir(name string) ([]fs.DirEntry, error) {
	list, err := fs.ReadDir(l.FS, name)
	return slices.DeleteFunc(list, func(e fs.DirEntry) bool {
		spare := name == "wal" && filepath.Ext(e.Name()) != ".wal"
		return spare || e.Name() == raftDBName && name == "." || strings.HasPrefix(e.Name(), datadir.SpoolPrefix)
	}), err
}
