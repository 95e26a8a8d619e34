//go:build !linux

package wal

import "os"

// datasync makes a file's written data durable.
func datasync(f *os.File) error { return f.Sync() }

// allocate sets a file's size.
func allocate(f *os.File, size int64) error { return f.Truncate(size) }

// isHardLinked always returns false. Hard links are checked only on Linux.
func isHardLinked(os.FileInfo) bool { return false }
