package localcluster

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns the user and system time of all threads of a process, without its children. It
// returns 0 if the process does not exist.
func CPUTime(pid int) time.Duration {
	const schedulerClock = 2 // CPUCLOCK_SCHED, as in the result of clock_getcpuclockid
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &used); err != nil {
		return 0
	}
	return time.Duration(used.Nano())
}

// Usage returns the CPU time and memory of the process. It returns the zero value once the process
// has exited.
func (p *Process) Usage() Usage {
	u := Usage{CPU: CPUTime(p.PID())}
	dir := "/proc/" + strconv.Itoa(p.PID())
	u.RSS, u.PeakRSS = readProcBytes(dir+"/status", "VmRSS:"), readProcBytes(dir+"/status", "VmHWM:")
	u.AnonRSS = readProcBytes(dir+"/status", "RssAnon:")
	return u
}

// readProcBytes finds a line such as "VmRSS: 123 kB" in a file, and returns its value in bytes. It
// returns 0 if there is no such line.
func readProcBytes(path, name string) int64 {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(data)) {
		var n int64
		if rest, found := strings.CutPrefix(line, name); found {
			if _, err := fmt.Sscan(rest, &n); err == nil {
				return n << 10
			}
		}
	}
	return 0
}
