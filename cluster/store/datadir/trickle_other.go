//go:build !linux

package datadir

import "os"

// FlushGradually does nothing: other systems cannot write out a part of a file.
func FlushGradually(*os.File) error { return nil }

func startWriteback(*os.File, int64, int64) {}
