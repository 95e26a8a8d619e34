//go:build unix

package command

import (
	"os/exec"
	"syscall"
)

const (
	hasFileModes   = true // file modes determine who may execute and write a file
	pathSeparators = "/"
)

func withExtension(path string) string { return path }

func startProcess(cmd *exec.Cmd) error { return cmd.Start() }

// signalGroup sends sig to a process group. It ignores the error, which only means that no process
// is left.
func signalGroup(pgid int, sig syscall.Signal) { _ = syscall.Kill(-pgid, sig) }

// canEnterDir reports whether a command can be started in dir.
func canEnterDir(dir string) bool {
	const execute = 1
	return syscall.Access(dir, execute) == nil
}

var signalNames = map[syscall.Signal]string{
	syscall.SIGABRT: "SIGABRT", syscall.SIGALRM: "SIGALRM", syscall.SIGBUS: "SIGBUS", syscall.SIGFPE: "SIGFPE",
	syscall.SIGHUP: "SIGHUP", syscall.SIGILL: "SIGILL", syscall.SIGINT: "SIGINT", syscall.SIGKILL: "SIGKILL",
	syscall.SIGPIPE: "SIGPIPE", syscall.SIGQUIT: "SIGQUIT", syscall.SIGSEGV: "SIGSEGV", syscall.SIGTERM: "SIGTERM",
	syscall.SIGTRAP: "SIGTRAP", syscall.SIGUSR1: "SIGUSR1", syscall.SIGUSR2: "SIGUSR2", syscall.SIGXCPU: "SIGXCPU", syscall.SIGXFSZ: "SIGXFSZ",
}

// defaultPassEnv lists the worker's environment variables that every command inherits.
var defaultPassEnv = []string{"PATH", "HOME", "USER", "LOGNAME", "SHELL", "LANG", "LC_ALL", "TZ", "TMPDIR"}

func isSameVariable(a, b string) bool { return a == b }
