package accesscmd

import "syscall"

// detachedProcAttr starts a process in its own process group, which Ctrl-C does not reach.
func detachedProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
