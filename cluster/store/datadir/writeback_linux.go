package datadir

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// FlushGradually writes a file's dirty pages to disk one chunk at a time. Call it before syncing a
// large file, because an fsync alone would queue all pages together, and the log's fsyncs would
// wait behind them. It does not make anything durable. Treat an error as a failed fsync: the next
// fsync may not report it again.
func FlushGradually(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	for offset := int64(0); offset < info.Size(); offset += writebackChunkBytes {
		err := unix.SyncFileRange(int(f.Fd()), offset, writebackChunkBytes, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
		switch {
		case errors.Is(err, errors.ErrUnsupported), err == unix.EPERM, err == unix.EINVAL, err == unix.EINTR:
			return nil // unsupported, as in some sandboxes; the fsync writes everything
		case err != nil:
			return &os.PathError{Op: "sync_file_range", Path: f.Name(), Err: err}
		}
	}
	return nil
}

// startWriteback starts writing a range of a file to disk. It does not wait, so the next fsync
// reports any failure.
func startWriteback(f *os.File, offset, size int64) {
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SyncFileRange(int(fd), offset, size, unix.SYNC_FILE_RANGE_WRITE) })
	}
}
