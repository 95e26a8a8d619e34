package tuning

import (
	"bytes"
	"os"
	"strconv"
	"time"
)

// MachineCPU returns the CPU time that all processes of this machine have used since it booted, or
// 0 if that is unknown.
func MachineCPU() time.Duration {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	return parseBusyTime(text)
}

// clockTick is the unit of /proc/stat on every architecture that Go runs on.
const clockTick = 10 * time.Millisecond

// parseBusyTime sums the busy time in the first line of /proc/stat, whose fields are user, nice,
// system, idle, iowait, irq and softirq. Later fields are time stolen by other virtual machines, or
// are already included in user.
func parseBusyTime(stat []byte) (sum time.Duration) {
	line, _, _ := bytes.Cut(stat, []byte("\n"))
	fields := bytes.Fields(line)
	if len(fields) < 8 || string(fields[0]) != "cpu" {
		return 0
	}
	for i, field := range fields[1:8] {
		if i == 3 || i == 4 { // idle, iowait
			continue
		}
		n, err := strconv.ParseInt(string(field), 10, 64)
		if err != nil {
			return 0
		}
		sum += time.Duration(n) * clockTick
	}
	return sum
}
