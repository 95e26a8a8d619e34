package accesscmd

import "syscall"

// detachedProcAttr gives a program a group of its own, which Ctrl-C does not reach.
func detachedProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
