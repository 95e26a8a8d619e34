//go:build unix && !linux

package localcluster

import "syscall"

// sysProcAttr puts the child into its own process group.
func sysProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
