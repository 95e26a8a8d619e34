package stub

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Environ is the environment of the helper process itself, as opposed to that of the command. Its
// first variable makes the executable act as the helper. The others stop the Go runtime from doing
// background work.
var Environ = []string{stubEnvVar + "=1", "GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1"}

const stubEnvVar = "TASKRAFT_COMMAND_STUB"

// Values in the reports that the helper process sends to the worker. A failure is reported as one
// byte with the errno, followed by the name of the operation.
const (
	reportReady = 0 // the setup has succeeded, and only the exec remains

	// OpExec names the operation of a failure that is caused by the program or its directory.
	// os/exec uses the same name.
	OpExec = "fork/exec"
)

// errTruncated means that the encoded Plan is incomplete, because the worker exited while it was
// sending it.
const errTruncated = syscall.EPIPE

// Outcome decodes all bytes that a helper process has sent to the worker. errno is 0 if the command
// was executed. If the helper exited without sending anything, errno is EAGAIN, because it most
// likely lacked the memory or a thread for its Go runtime.
func Outcome(reports []byte) (op string, errno syscall.Errno) {
	if len(reports) == 0 {
		return "the helper that starts it has exited", syscall.EAGAIN
	}
	if reports[0] == reportReady {
		reports = reports[1:]
		if len(reports) == 0 {
			return "", 0
		}
	}
	return string(reports[1:]), syscall.Errno(reports[0])
}

// In a stub process, init runs the stub on the first thread, and never returns to main.
func init() {
	if _, ok := syscall.Getenv(stubEnvVar); !ok {
		return
	}
	p := decodePlan(receivePlan())
	syscall.CloseOnExec(SocketFD)
	if p.Isolate {
		p.isolateMounts()
	}
	// The Go runtime has raised the limit on open files. Only syscall.Exec restores the original
	// limit, and it does so even if it fails.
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

// must calls fail if err is not nil.
func must(op string, err error) {
	if err != nil {
		fail(op, err)
	}
}

// fail reports a failure to the worker and exits.
func fail(op string, err error) {
	errno, ok := err.(syscall.Errno)
	if !ok {
		errno = syscall.EIO
	}
	_, _ = syscall.Write(SocketFD, append([]byte{byte(errno)}, op...)) // the worker may have exited
	syscall.Exit(1)
}

// rawSyscall is a system call whose arguments are prepared in advance.
type rawSyscall struct {
	trap   uintptr
	args   [5]uintptr
	report []byte // the report to send if the call fails; the first byte is for the errno
}

// runSyscalls makes the system calls, the last of which is the exec. It has no stack check, so the
// scheduler cannot preempt it.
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
