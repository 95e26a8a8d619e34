package faultdisk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// unsyncedChanges holds the changes of one inode that are not durable yet.
type unsyncedChanges struct {
	file       *os.File // the open inode, which stays valid across renames
	isDir      bool
	syncedSize int64 // the file's size at its last sync; later bytes are new
	lastSeq    int   // the sequence number of the latest change
	changes    []undoRecord
}

// undoRecord reverts one change.
type undoRecord struct {
	seq   int
	apply func() error
	// trashPath is the path in Disk.trash of a removed file that reverting the change restores. It
	// is empty if there is no such file.
	trashPath string
	isData    bool // the change is to a file's content, so it may survive a torn power cut
}

// unsyncedLocked returns an inode's unsynced changes, and starts to track the inode if necessary.
// The caller must hold d.mu.
func (d *Disk) unsyncedLocked(n *node) (*unsyncedChanges, error) {
	if p := d.pending[n.inode()]; p != nil {
		return p, nil
	}
	info, err := os.Stat(n.path())
	if err != nil {
		return nil, err
	}
	mode := os.O_RDWR
	if info.IsDir() {
		mode = os.O_RDONLY
	}
	f, err := os.OpenFile(n.path(), mode, 0)
	if err != nil {
		return nil, err
	}
	p := &unsyncedChanges{file: f, isDir: info.IsDir(), syncedSize: info.Size()}
	d.pending[n.inode()] = p
	return p, nil
}

// changeFile saves length bytes of a file at offset off, and then calls do, which changes them.
func (d *Disk) changeFile(n *node, off, length int64, do func() syscall.Errno) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, err := d.unsyncedLocked(n)
	if err != nil {
		return toErrno(err)
	}
	d.seq++
	p.lastSeq = d.seq
	length = min(length, p.syncedSize-off)
	if length > 0 {
		old := make([]byte, length)
		read, err := p.file.ReadAt(old, off) // reads less after a truncation, which has already saved the rest
		if err != nil && err != io.EOF {
			return toErrno(err)
		}
		old = old[:read]
		p.changes = append(p.changes, undoRecord{seq: d.seq, isData: true, apply: func() error {
			_, err := p.file.WriteAt(old, off)
			return err
		}})
	}
	return do()
}

// changeDir calls do, which changes the entries of a directory, and records undo as the way to
// revert that. undo receives a path that leads to the directory even after a rename. trashPaths may
// name one file in the trash that undo needs.
func (d *Disk) changeDir(dir *node, undo func(dir string) error, do func() syscall.Errno, trashPaths ...string) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, err := d.unsyncedLocked(dir)
	if err != nil {
		return toErrno(err)
	}
	if errno := do(); errno != 0 {
		return errno
	}
	d.seq++
	p.lastSeq = d.seq
	u := undoRecord{seq: d.seq, apply: func() error {
		return undo(fmt.Sprintf("/proc/self/fd/%d", p.file.Fd()))
	}}
	if len(trashPaths) > 0 {
		u.trashPath = trashPaths[0]
	}
	p.changes = append(p.changes, u)
	return 0
}

// linkInTrash hard-links a file into the trash before it is unlinked, and returns the new path.
func (d *Disk) linkInTrash(path string) (string, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.seq++
	trashPath := filepath.Join(d.trash, fmt.Sprint(d.seq))
	return trashPath, toErrno(os.Link(path, trashPath))
}

// beginSync returns the state that a sync of an inode makes durable if it starts now: the sequence
// number of the latest change, and the file's size.
func (d *Disk) beginSync(n *node) (lastSeq int, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	// The error of an unlinked file can be ignored, because its content is lost anyway.
	size, _ = fileSize(n.path())
	return d.seq, size
}

// finishSync discards the undo records of an inode up to lastSeq, which makes those changes
// durable. It takes the results of beginSync.
func (d *Disk) finishSync(inode uint64, lastSeq int, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.pending[inode]
	if p == nil {
		return
	}
	p.syncedSize = size
	p.changes = slices.DeleteFunc(p.changes, func(u undoRecord) bool {
		durable := u.seq <= lastSeq
		if durable && u.trashPath != "" {
			os.Remove(u.trashPath)
		}
		return durable
	})
	if p.lastSeq <= lastSeq {
		p.file.Close()
		delete(d.pending, inode)
	}
}

// PowerCut reverts all unsynced changes. If torn is set, a random part of the writes to files
// survives. It returns the number of lost changes. No process may use the disk during the call.
func (d *Disk) PowerCut(torn bool) (lost int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	survives := func() bool { return torn && rand.IntN(2) == 0 }
	var all []undoRecord
	for _, p := range d.pending {
		all = append(all, p.changes...)
	}
	slices.SortFunc(all, func(a, b undoRecord) int { return b.seq - a.seq })
	var errs []error
	for _, u := range all {
		if u.isData && survives() {
			continue
		}
		lost++
		if err := u.apply(); err != nil && !errors.Is(err, fs.ErrNotExist) { // the change's directory may be permanently deleted
			errs = append(errs, fmt.Errorf("take back change %d: %w", u.seq, err))
		}
	}
	for _, p := range d.pending {
		if info, err := p.file.Stat(); err == nil && !p.isDir && info.Size() != p.syncedSize && !survives() {
			lost++
			errs = append(errs, p.file.Truncate(p.syncedSize))
		}
		p.file.Close()
	}
	clear(d.pending)
	return lost, errors.Join(errs...)
}

func toErrno(err error) syscall.Errno {
	var errno syscall.Errno
	if err == nil || errors.As(err, &errno) {
		return errno
	}
	return syscall.EIO
}
