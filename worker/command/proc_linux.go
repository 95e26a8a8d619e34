package command

import (
	"errors"
	"os"
	"syscall"
	"unsafe"
)

// processAttributes returns attributes that put the child into its own process group, and make the
// kernel kill it when the worker exits.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitExit waits until the child has exited, without reaping it.
func awaitExit(pid int) {
	// Waiting on a pidfd uses the network poller, and so does not block a thread.
	const sysPidfdOpen = 434 // the same on every architecture
	if fd, _, errno := syscall.Syscall(sysPidfdOpen, uintptr(pid), syscall.O_NONBLOCK, 0); errno == 0 {
		f := os.NewFile(fd, "program")
		defer f.Close()
		if conn, err := f.SyscallConn(); err == nil && conn.Read(func(uintptr) bool { return hasExited(pid, wNoHang) }) == nil {
			return
		}
	}
	hasExited(pid, 0)
}

const wNoHang = 1

// hasExited reports whether the child has exited, without reaping it. Unless option is wNoHang, it
// waits for the exit.
func hasExited(pid int, option uintptr) bool {
	const pPID, wExited, wNoWait = 1, 4, 0x1000000
	var info struct {
		signo int32     // 0 if the child has not exited
		_     [124]byte // the kernel's siginfo has 128 bytes
	}
	for {
		_, _, errno := syscall.Syscall6(syscall.SYS_WAITID, pPID, uintptr(pid), uintptr(unsafe.Pointer(&info)), wExited|wNoWait|option, 0, 0)
		if !errors.Is(errno, syscall.EINTR) {
			return errno == 0 && info.signo != 0
		}
	}
}

// isGroupRunning reports whether the process group of a command that has been reaped still has any
// process that is not a zombie.
func isGroupRunning(pgid int) bool {
	zombies := -1
	for !errors.Is(syscall.Kill(-pgid, 0), syscall.ESRCH) {
		n := 0
		for _, pid := range listPIDs() {
			if p, ok := readProcStat(pid); ok && p.group == pgid {
				n++
				if !p.zombie {
					return true
				}
			}
		}
		if n == zombies { // require two equal scans, because a process can fork and exit during one
			return false
		}
		zombies = n
	}
	return false
}
