package datadir

import (
	"errors"
	"io/fs"
	"os"
)

// errWindows rejects every attempt to open a data directory. Masters do not run on Windows, where
// locks and directory syncs work differently. Other commands and workers do run there.
var errWindows = errors.New("masters run on Linux and macOS, not on Windows")

func checkAccess(path string, _ fs.FileInfo) error { return diskError(path, "%w", errWindows) }

func acquireLock(path string) (*os.File, error) { return nil, diskError(path, "%w", errWindows) }

// LockShared is not supported on Windows.
func LockShared(*os.File) (busy bool, err error) { return false, errWindows }

// Measure is not supported on Windows.
func Measure(string) (Space, error) { return Space{}, errWindows }

func fsType(string) (string, error) { return "", errWindows }

func fdatasync(f *os.File) error { return f.Sync() }

func allocatedBytes(info fs.FileInfo) int64 { return info.Size() }
