//go:build unix

package command

import (
	"os/exec"
	"syscall"
)

const (
	hasFileModes   = true // files say who may run and write them
	pathSeparators = "/"  // of paths
)

func withExtension(path string) string { return path }

func startProcess(cmd *exec.Cmd) error { return cmd.Start() }

// signalGroup signals a process group. Its only failure is that no process is left.
func signalGroup(pgid int, sig syscall.Signal) { _ = syscall.Kill(-pgid, sig) }

// canEnterDir reports whether a program can be started in a directory.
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

// defaultPassEnv are the worker's variables that every program gets.
var defaultPassEnv = []string{"PATH", "HOME", "USER", "LOGNAME", "SHELL", "LANG", "LC_ALL", "TZ", "TMPDIR"}

func isSameVariable(a, b string) bool { return a == b }
