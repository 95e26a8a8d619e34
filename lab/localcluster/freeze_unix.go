//go:build unix

package localcluster

import "syscall"

// Freeze stops the process with SIGSTOP. Its connections stay open, but it does not respond.
func (p *Process) Freeze() error { return p.Signal(syscall.SIGSTOP) }

// Thaw lets a frozen process continue.
func (p *Process) Thaw() error { return p.Signal(syscall.SIGCONT) }
