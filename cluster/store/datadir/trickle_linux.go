package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// FlushGradually has what was written to a file go to the disk, a little at a time. Call it before the sync
// of a large file: that alone would give the disk all at once, and every sync of the log would wait
// behind it. It makes nothing durable. An error counts as that of a sync: the next one may not repeat it.
func FlushGradually(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	for offset := int64(0); offset < info.Size(); offset += writebackChunkBytes {
		err := unix.SyncFileRange(int(f.Fd()), offset, writebackChunkBytes, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
		switch {
		case errors.Is(err, errors.ErrUnsupported), err == unix.EPERM, err == unix.EINVAL, err == unix.EINTR:
			return nil // as in some sandboxes: the sync does it all
		case err != nil:
			return &os.PathError{Op: "sync_file_range", Path: f.Name(), Err: err}
		}
	}
	return nil
}

// startWriteback has the disk begin with a part of a file. It does not wait, and so leaves it to the next sync
// to report what failed.
func startWriteback(f *os.File, offset, size int64) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SyncFileRange(int(fd), offset, size, unix.SYNC_FILE_RANGE_WRITE) })
	}
}
