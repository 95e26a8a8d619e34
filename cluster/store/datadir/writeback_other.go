//go:build !linux

package datadir

import "os"

// FlushGradually does nothing, because other systems cannot flush a range of a file.
func FlushGradually(*os.File) error { return nil }

func startWriteback(*os.File, int64, int64) {}
