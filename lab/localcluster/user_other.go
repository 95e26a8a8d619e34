//go:build !linux

package localcluster

import "os"

// RunAsUser is supported only on Linux.
func RunAsUser(int, func() error) error { return os.ErrPermission }
