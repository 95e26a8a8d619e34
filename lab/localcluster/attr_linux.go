package localcluster

import "syscall"

// sysProcAttr puts the child into its own process group, and makes the kernel kill it when its
// parent exits.
func sysProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
