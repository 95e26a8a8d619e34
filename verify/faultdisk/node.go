package faultdisk

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// node is a file or directory. The embedded LoopbackNode handles the read-only operations.
type node struct {
	*fs.LoopbackNode
	disk *Disk
}

// WrapChild wraps each node that the loopback file system looks up or creates.
func (n *node) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{LoopbackNode: child.(*fs.LoopbackNode), disk: n.disk}
}

// path returns the node's path in the backing directory.
func (n *node) path() string { return filepath.Join(n.RootData.Path, n.Path(n.Root())) }

func (n *node) inode() uint64 { return n.StableAttr().Ino }

// Write changes or appends to a file.
func (n *node) Write(ctx context.Context, f fs.FileHandle, data []byte, off int64) (uint32, syscall.Errno) {
	o := opModify
	if size, err := fileSize(n.path()); err == nil && off+int64(len(data)) > size {
		o = opGrow
	}
	if errno := n.disk.injectFault(o); errno != 0 {
		return 0, errno
	}
	var wrote uint32
	errno := n.disk.changeFile(n, off, int64(len(data)), func() (errno syscall.Errno) {
		wrote, errno = f.(fs.FileWriter).Write(ctx, data, off)
		return errno
	})
	return wrote, errno
}

// Writev is Write for data that is split into several buffers.
func (n *node) Writev(ctx context.Context, f fs.FileHandle, pieces [][]byte, off int64) (uint32, syscall.Errno) {
	return n.Write(ctx, f, slices.Concat(pieces...), off)
}

// Fsync makes a file's content, or a directory's entries, durable.
func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	lastSeq, size := n.disk.beginSync(n) // the sync does not cover changes made while it runs
	if errno := n.disk.injectFault(opSync); errno != 0 {
		return errno
	}
	n.disk.finishSync(n.inode(), lastSeq, size)
	return 0
}

// Allocate allocates blocks for a file.
func (n *node) Allocate(ctx context.Context, f fs.FileHandle, off, length uint64, mode uint32) syscall.Errno {
	if errno := n.disk.injectFault(opGrow); errno != 0 {
		return errno
	}
	return n.disk.changeFile(n, int64(off), int64(length), func() syscall.Errno {
		return f.(fs.FileAllocater).Allocate(ctx, off, length, mode)
	})
}

// Setattr changes a file's size, mode or times. Only changes of the size are subject to faults and
// power cuts.
func (n *node) Setattr(ctx context.Context, f fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	set := func() syscall.Errno { return n.LoopbackNode.Setattr(ctx, f, in, out) }
	to, resizes := in.GetSize()
	if !resizes {
		return set()
	}
	o := opModify
	old, err := fileSize(n.path())
	if err != nil {
		return fs.ToErrno(err)
	}
	if int64(to) > old {
		o = opGrow
	}
	if errno := n.disk.injectFault(o); errno != 0 {
		return errno
	}
	return n.disk.changeFile(n, min(int64(to), old), max(int64(to), old)-min(int64(to), old), set)
}

// OpendirHandle opens a directory. The handle has no sync method, so a sync reaches node.Fsync
// instead of the backing directory.
func (n *node) OpendirHandle(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	h, mode, errno := n.LoopbackNode.OpendirHandle(ctx, flags)
	if errno != 0 {
		return nil, 0, errno
	}
	return dirHandle{h.(dirReader)}, mode, 0
}

type dirReader interface {
	fs.FileReaddirenter
	fs.FileSeekdirer
	fs.FileReleasedirer
}

type dirHandle struct{ dirReader }

// CopyFileRange is not supported, so programs fall back to reading and writing.
func (n *node) CopyFileRange(context.Context, fs.FileHandle, uint64, *fs.Inode, fs.FileHandle, uint64, uint64, uint64) (uint32, syscall.Errno) {
	return 0, syscall.ENOSYS
}

// Open opens a file, and truncates it if flags has O_TRUNC.
func (n *node) Open(ctx context.Context, flags uint32) (f fs.FileHandle, mode uint32, errno syscall.Errno) {
	if flags&syscall.O_TRUNC == 0 {
		return n.LoopbackNode.Open(ctx, flags)
	}
	if errno := n.disk.injectFault(opModify); errno != 0 {
		return nil, 0, errno
	}
	old, err := fileSize(n.path())
	if err != nil {
		return nil, 0, fs.ToErrno(err)
	}
	errno = n.disk.changeFile(n, 0, old, func() syscall.Errno {
		f, mode, errno = n.LoopbackNode.Open(ctx, flags)
		return errno
	})
	return f, mode, errno
}

// Create creates a file.
func (n *node) Create(ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut) (in *fs.Inode, f fs.FileHandle, fuseFlags uint32, errno syscall.Errno) {
	if errno := n.disk.injectFault(opGrow); errno != 0 {
		return nil, nil, 0, errno
	}
	errno = n.disk.changeDir(n, func(dir string) error { return os.Remove(filepath.Join(dir, name)) }, func() syscall.Errno {
		in, f, fuseFlags, errno = n.LoopbackNode.Create(ctx, name, flags, mode, out)
		return errno
	})
	return in, f, fuseFlags, errno
}

// Mkdir creates a directory.
func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (in *fs.Inode, errno syscall.Errno) {
	if errno := n.disk.injectFault(opGrow); errno != 0 {
		return nil, errno
	}
	errno = n.disk.changeDir(n, func(dir string) error { return os.RemoveAll(filepath.Join(dir, name)) }, func() syscall.Errno {
		in, errno = n.LoopbackNode.Mkdir(ctx, name, mode, out)
		return errno
	})
	return in, errno
}

// Link creates a hard link.
func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (in *fs.Inode, errno syscall.Errno) {
	if errno := n.disk.injectFault(opGrow); errno != 0 {
		return nil, errno
	}
	errno = n.disk.changeDir(n, func(dir string) error { return os.Remove(filepath.Join(dir, name)) }, func() syscall.Errno {
		in, errno = n.LoopbackNode.Link(ctx, target, name, out)
		return errno
	})
	return in, errno
}

// Unlink removes a file's directory entry.
func (n *node) Unlink(ctx context.Context, name string) syscall.Errno {
	if errno := n.disk.injectFault(opModify); errno != 0 {
		return errno
	}
	trashPath, errno := n.disk.linkInTrash(filepath.Join(n.path(), name))
	if errno != 0 {
		return errno
	}
	return n.disk.changeDir(n, func(dir string) error { return os.Rename(trashPath, filepath.Join(dir, name)) }, func() syscall.Errno {
		return n.LoopbackNode.Unlink(ctx, name)
	}, trashPath)
}

// Rmdir removes an empty directory.
func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	if errno := n.disk.injectFault(opModify); errno != 0 {
		return errno
	}
	return n.disk.changeDir(n, func(dir string) error { return os.Mkdir(filepath.Join(dir, name), 0o700) }, func() syscall.Errno {
		return n.LoopbackNode.Rmdir(ctx, name)
	})
}

// Rename renames a file or directory, and replaces any file that has the new name. The change is
// durable once the destination directory is synced.
func (n *node) Rename(ctx context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	to, ok := parent.(*node)
	if !ok || flags != 0 {
		return syscall.EINVAL
	}
	if errno := n.disk.injectFault(opModify); errno != 0 {
		return errno
	}
	from, trashPath := filepath.Join(n.path(), name), ""
	if info, err := os.Lstat(filepath.Join(to.path(), newName)); err == nil && !info.IsDir() {
		var errno syscall.Errno
		trashPath, errno = n.disk.linkInTrash(filepath.Join(to.path(), newName))
		if errno != 0 {
			return errno
		}
	}
	undo := func(dir string) error {
		err := os.Rename(filepath.Join(dir, newName), from)
		if trashPath != "" && err == nil {
			err = os.Rename(trashPath, filepath.Join(dir, newName))
		}
		return err
	}
	return n.disk.changeDir(to, undo, func() syscall.Errno {
		return n.LoopbackNode.Rename(ctx, name, parent, newName, flags)
	}, trashPath)
}

// Statfs reports the free space, which is 0 while Faults.Full is set.
func (n *node) Statfs(ctx context.Context, out *fuse.StatfsOut) syscall.Errno {
	errno := n.LoopbackNode.Statfs(ctx, out)
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if n.disk.faults.Full {
		out.Bavail, out.Bfree = 0, 0
	}
	return errno
}

func fileSize(path string) (int64, error) {
	var st syscall.Stat_t
	err := syscall.Stat(path, &st)
	return st.Size, err
}
