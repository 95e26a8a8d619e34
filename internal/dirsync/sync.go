// Package dirsync makes the creation or renaming of a user's file durable, on any system.
package dirsync

import (
	"errors"
	"os"
	"runtime"
	"syscall"
)

// Sync fsyncs a directory. It does nothing where that is impossible: on Windows, on file systems
// that cannot sync directories, and in a directory that the user may write but not read.
func Sync(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err == nil {
		defer d.Close()
		err = d.Sync()
	}
	if isSyncUnsupported(err) {
		return nil
	}
	return err
}

func isSyncUnsupported(err error) bool {
	return errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}
