//go:build unix

package runcmd

import "syscall"

// umask is the process's umask. It is read during initialization, because reading it changes it for
// a moment.
var umask = func() int {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return mask
}()
