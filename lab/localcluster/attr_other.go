//go:build unix && !linux

package localcluster

import "syscall"

// sysProcAttr puts the process into its own group.
func sysProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
