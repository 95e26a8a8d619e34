//go:build unix

package accesscmd

import "syscall"

// detachedProcAttr gives a program a session of its own, which a terminal's signals do not reach.
func detachedProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
