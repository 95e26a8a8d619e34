package tuning

import (
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// timerSlackNanos is how late the kernel may let a sleeping thread go on, in ns, so
	// that one wake-up serves several.
	timerSlackNanos = 2_000_000
	// defaultSlackNanos is what a process has by default.
	defaultSlackNanos = 50_000
)

// RelaxTimers gives every thread of the process timerSlackNanos, unless another was
// chosen (TimerSlackNSec= of systemd). The runtime's monitor sleeps 20 µs at a time
// while anything runs, on a thread that is there before main and that only a new
// program can inherit the setting to: so the process executes itself again, with the same id.
// With that a master does a quarter more with the same CPU. With
// one processor it is better off without: the monitor is what takes the
// processor back from a write that waits for the disk. (An idle master has one, too, but little to take back.)
//
// Call it on the first thread: Exec on another one would forget that the process is to end with its
// parent, as the masters of taskraft dev are.
func RelaxTimers() {
	if runtime.GOMAXPROCS(0) == 1 {
		return
	}
	runtime.LockOSThread() // the setting of this thread is the one that Exec keeps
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
	_ = syscall.Exec(path, os.Args, os.Environ()) // where that is forbidden a master costs more
	if rlimitErr == nil {
		_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &fileLimit) // Exec has lowered it to what the process was given
	}
}
