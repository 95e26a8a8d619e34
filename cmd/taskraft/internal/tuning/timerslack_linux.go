package tuning

import (
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// timerSlackNanos is how late the kernel may wake a sleeping thread, so that it can coalesce
	// several wake-ups.
	timerSlackNanos = 2_000_000
	// defaultSlackNanos is the timer slack that a process has by default.
	defaultSlackNanos = 50_000
)

// RelaxTimers sets the timer slack of every thread to timerSlackNanos, unless a different slack was
// configured (systemd's TimerSlackNSec=). The larger slack lets a master do a quarter more work
// with the same CPU time.
//
// The runtime's monitor thread (sysmon) sleeps for 20 µs at a time while anything runs. That thread
// starts before main, and can get the setting only by inheriting it across an exec. So the process
// executes itself again, and keeps its pid.
//
// With a single processor, RelaxTimers does nothing, because sysmon must promptly take the
// processor back from a write that waits for the disk. PaceProcessors also reduces an idle master
// to one processor, but an idle master has few such writes.
//
// Call RelaxTimers on the process's first thread. An exec from another thread would clear the
// parent-death signal, which makes the masters of taskraft dev exit with their parent.
func RelaxTimers() {
	if runtime.GOMAXPROCS(0) == 1 {
		return
	}
	runtime.LockOSThread() // Exec keeps the calling thread's setting
	defer runtime.UnlockOSThread()
	if current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); err != nil || current != defaultSlackNanos {
		return
	}
	path, err := os.Executable()
	if err != nil || unix.Prctl(unix.PR_SET_TIMERSLACK, timerSlackNanos, 0, 0, 0) != nil {
		return
	}
	var fileLimit syscall.Rlimit
	rlimitErr := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &fileLimit)
	_ = syscall.Exec(path, os.Args, os.Environ()) // if exec is forbidden, the master just uses more CPU
	if rlimitErr == nil {
		_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &fileLimit) // Exec has lowered the limit to its value at process start
	}
}
