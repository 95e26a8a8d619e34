package command

import (
	"io/fs"
	"os"
)

// belongsTo has nothing to check, because commands have the worker's own access.
func belongsTo(_, _ fs.FileInfo) bool { return true }

// tryLock has nothing to do, because an open file cannot be removed.
func tryLock(*os.File) bool { return true }

func breakLock(name string, _ fs.FileInfo) bool { return os.Remove(name) == nil }
