//go:build !linux

package localcluster

import "os"

// RunAsUser is for Linux only.
func RunAsUser(int, func() error) error { return os.ErrPermission }
