package command

import (
	"io/fs"
	"os"
)

// belongsTo always returns true, because on Windows commands have the same access as the worker.
func belongsTo(_, _ fs.FileInfo) bool { return true }

// tryLock always returns true. No lock is needed, because Windows does not allow removing an open
// file.
func tryLock(*os.File) bool { return true }

func breakLock(name string, _ fs.FileInfo) bool { return os.Remove(name) == nil }
