package faultdisk

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// Faults describes the current faults of a disk. The zero value is a healthy disk.
type Faults struct {
	Hang      bool          // every change and sync blocks
	Full      bool          // operations that need space fail, but overwriting succeeds
	WriteErr  syscall.Errno // if not 0, the error of every change
	SyncErr   syscall.Errno // if not 0, the error of every sync
	SyncDelay time.Duration // the duration of every sync
}

// Disk is one mounted directory. Its methods are safe for concurrent use.
type Disk struct {
	server *fuse.Server
	trash  string // the directory for removed files that a power cut may restore

	mu            sync.Mutex
	faultsChanged *sync.Cond
	faults        Faults
	affectedOps   int                         // operations that the faults have affected since the last Set
	seq           int                         // the sequence number of the latest change
	pending       map[uint64]*unsyncedChanges // unsynced changes, by inode
}

// Mount mounts the existing directory backing at mountPoint, which it creates. The calling process
// must not itself use files under mountPoint.
func Mount(backing, mountPoint string) (*Disk, error) {
	d := &Disk{trash: backing + ".trash", pending: make(map[uint64]*unsyncedChanges)}
	d.faultsChanged = sync.NewCond(&d.mu)
	for _, dir := range []string{d.trash, mountPoint} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("mount %s: %w", mountPoint, err)
		}
	}
	var st syscall.Stat_t
	if err := syscall.Stat(backing, &st); err != nil {
		return nil, fmt.Errorf("mount %s: %w", mountPoint, err)
	}
	root := &fs.LoopbackRoot{Path: backing, Dev: uint64(st.Dev)}
	top := &node{LoopbackNode: &fs.LoopbackNode{RootData: root}, disk: d}
	root.RootNode = top
	noCache := time.Duration(0) // disables the kernel's caches, because a power cut changes the backing files directly
	server, err := fs.Mount(mountPoint, top, &fs.Options{
		DirectMountStrict: true, FsName: filepath.Base(backing), Name: "faultdisk", DisableXAttrs: true, MaxWrite: 1 << 20,
		DisabledCapabilities: fuse.CAP_PASSTHROUGH, // passthrough would let the kernel write to the backing file directly
		EntryTimeout:         &noCache, AttrTimeout: &noCache, NegativeTimeout: &noCache,
	})
	if err != nil {
		return nil, fmt.Errorf("mount %s: %w", mountPoint, err)
	}
	d.server = server
	return d, nil
}

// Close removes all faults and unmounts the disk. It must no longer be in use.
func (d *Disk) Close() error {
	d.Set(Faults{})
	if err := d.server.Unmount(); err != nil {
		return fmt.Errorf("unmount: %w", err)
	}
	d.server.Wait()
	return os.RemoveAll(d.trash)
}

// Set replaces the disk's faults, and resets the count of Hits.
func (d *Disk) Set(f Faults) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults, d.affectedOps = f, 0
	d.faultsChanged.Broadcast()
}

// Hits returns the number of operations that the faults have affected since the last call of Set.
func (d *Disk) Hits() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.affectedOps
}

// injectFault applies the current faults to an operation. It may block, and returns the error with
// which the operation must fail, or 0.
func (d *Disk) injectFault(o operationKind) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.faults.Hang {
		d.affectedOps++
		for d.faults.Hang {
			d.faultsChanged.Wait()
		}
	}
	f := d.faults
	errno := syscall.Errno(0)
	switch {
	case o == opSync && f.SyncDelay > 0:
		d.affectedOps++
		d.mu.Unlock()
		<-time.After(f.SyncDelay)
		d.mu.Lock()
		return d.faults.SyncErr
	case o == opSync:
		errno = f.SyncErr
	case f.WriteErr != 0:
		errno = f.WriteErr
	case o == opGrow && f.Full:
		errno = syscall.ENOSPC
	}
	if errno != 0 {
		d.affectedOps++
	}
	return errno
}

// operationKind classifies an operation by the faults that can affect it.
type operationKind int

const (
	opModify operationKind = iota // changes data in place
	opGrow                        // needs free space
	opSync
)
