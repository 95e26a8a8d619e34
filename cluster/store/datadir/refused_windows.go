package datadir

import (
	"errors"
	"io/fs"
	"os"
)

// Masters do not run on Windows, whose locks and syncs of directories are others: what would
// open a data directory is refused there. Commands and workers do run.
var errWindows = errors.New("masters run on Linux and macOS, not on Windows")

func checkAccess(path string, _ fs.FileInfo) error { return diskError(path, "%w", errWindows) }

func acquireLock(path string) (*os.File, error) { return nil, diskError(path, "%w", errWindows) }

// LockShared takes a lock that others may share.
func LockShared(*os.File) (busy bool, err error) { return false, errWindows }

// Measure measures the file system that path is on.
func Measure(string) (Space, error) { return Space{}, errWindows }

func fsType(string) (string, error) { return "", errWindows }

func fdatasync(f *os.File) error { return f.Sync() }

func allocatedBytes(info fs.FileInfo) int64 { return info.Size() }
