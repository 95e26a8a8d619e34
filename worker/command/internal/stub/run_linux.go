package stub

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Environ is the stub's own environment. It keeps the Go runtime from doing anything in the background.
// Its first variable tells the stub from the executable's other uses.
var Environ = []string{stubEnvVar + "=1", "GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1"}

const stubEnvVar = "TASKRAFT_COMMAND_STUB"

// The reports of the stub. A failure is its errno in one byte, and the operation.
const (
	reportReady = 0 // only the exec is left

	// OpExec is the operation of a failure that is due to the program or its directory, as os/exec names it.
	OpExec = "fork/exec"
)

// errTruncated means that the worker has died while it sent the plan.
const errTruncated = syscall.EPIPE

// Outcome reads all that a stub has reported. errno is 0 if the command runs. A stub that died without
// a report has most likely found no memory or thread for its runtime.
func Outcome(reports []byte) (op string, errno syscall.Errno) {
	if len(reports) == 0 {
		return "the helper that starts it has exited", syscall.EAGAIN
	}
	if reports[0] == reportReady {
		if reports = reports[1:]; len(reports) == 0 {
			return "", 0
		}
	}
	return string(reports[1:]), syscall.Errno(reports[0])
}

// The stub takes over before the main function would begin, on the process's first thread.
func init() {
	if _, ok := syscall.Getenv(stubEnvVar); !ok {
		return
	}
	p := decodePlan(receivePlan())
	syscall.CloseOnExec(SocketFD)
	if p.Isolate {
		p.isolateMounts()
	}
	// Go has raised the limit on open files for itself. Only Exec restores it, even one that fails.
	_ = syscall.Exec("", nil, nil)
	runSyscalls(p.buildSyscalls())
}

func receivePlan() string {
	var data []byte
	for buf := make([]byte, 16<<10); ; {
		n, err := syscall.Read(SocketFD, buf)
		switch {
		case err == syscall.EINTR:
		case err != nil:
			fail("read the plan", err)
		case n == 0:
			return string(data)
		default:
			data = append(data, buf[:n]...)
		}
	}
}

// must fails if there is an error.
func must(op string, err error) {
	if err != nil {
		fail(op, err)
	}
}

// fail reports a failure and exits.
func fail(op string, err error) {
	errno, ok := err.(syscall.Errno)
	if !ok {
		errno = syscall.EIO
	}
	_, _ = syscall.Write(SocketFD, append([]byte{byte(errno)}, op...)) // the worker may have died
	syscall.Exit(1)
}

// rawSyscall is a system call.
type rawSyscall struct {
	trap   uintptr
	args   [5]uintptr
	report []byte // for its failure, with room for the errno
}

// runSyscalls makes system calls, the last of which is the exec. It has no stack check, so the scheduler cannot
// preempt it.
//
//go:nosplit
//go:norace
func runSyscalls(calls []rawSyscall) {
	for i := range calls {
		s := &calls[i]
		if _, _, errno := syscall.RawSyscall6(s.trap, s.args[0], s.args[1], s.args[2], s.args[3], s.args[4], 0); errno != 0 {
			s.report[0] = byte(errno)
			_, _, _ = syscall.RawSyscall6(unix.SYS_WRITE, SocketFD, uintptr(unsafe.Pointer(&s.report[0])), uintptr(len(s.report)), 0, 0, 0)
			break
		}
	}
	_, _, _ = syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 1, 0, 0, 0, 0, 0)
}
