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

// unsyncedChanges are the changes of one inode that no sync has made durable yet.
type unsyncedChanges struct {
	file       *os.File // the inode, by whatever name it has then
	isDir      bool
	syncedSize int64 // of a file when it was synced last: what lies behind is new
	lastSeq    int   // number of the newest change
	changes    []undoRecord
}

// undoRecord takes one change back.
type undoRecord struct {
	seq       int
	apply     func() error
	trashPath string // a file in the trash that the change may still need, "" for none
	isData    bool   // of a file's content, of which a power cut may leave a part
}

// unsyncedLocked returns an inode's pending changes. Called with mu held.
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

// changeFile does what changes length bytes of a file from off on, after having
// remembered them.
func (d *Disk) changeFile(n *node, off, length int64, do func() syscall.Errno) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, err := d.unsyncedLocked(n)
	if err != nil {
		return toErrno(err)
	}
	d.seq++
	p.lastSeq = d.seq
	if length = min(length, p.syncedSize-off); length > 0 {
		old := make([]byte, length)
		read, err := p.file.ReadAt(old, off) // less if it was cut off already, and remembered then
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

// changeDir does what changes the names in a directory; take takes it back, wherever
// the directory is then.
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

// linkInTrash gives a file that is about to lose its name one in the trash.
func (d *Disk) linkInTrash(path string) (string, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.seq++
	trashPath := filepath.Join(d.trash, fmt.Sprint(d.seq))
	return trashPath, toErrno(os.Link(path, trashPath))
}

// beginSync returns what a sync of an inode that begins now makes durable: changes up to
// a number, and a size.
func (d *Disk) beginSync(n *node) (lastSeq int, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	size, _ = fileSize(n.path()) // a file without a name is lost anyway
	return d.seq, size
}

// finishSync makes an inode's changes up to a mark durable.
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

// PowerCut takes back what was not synced, all of it or, if torn, of what was
// written to files a random part. It returns how many changes were lost. No process
// may use the disk meanwhile.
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
		if err := u.apply(); err != nil && !errors.Is(err, fs.ErrNotExist) { // its directory may be gone for good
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
