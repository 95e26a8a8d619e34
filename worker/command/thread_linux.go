package command

import "syscall"

// onFirstThread reports whether the caller runs on the thread whose id is that of the process.
func onFirstThread() bool { return syscall.Gettid() == syscall.Getpid() }
