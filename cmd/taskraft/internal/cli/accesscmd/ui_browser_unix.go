//go:build unix

package accesscmd

import "syscall"

// detachedProcAttr starts a process in its own session, which the terminal's signals do not reach.
func detachedProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
