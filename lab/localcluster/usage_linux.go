package localcluster

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTick is the unit of CPU times in /proc: USER_HZ is 100 wherever Linux runs Go.
const clockTick = 10 * time.Millisecond

// Usage returns the CPU time and memory of the process. It returns the zero value once the process
// has exited.
func (p *Process) Usage() Usage {
	var u Usage
	dir := "/proc/" + strconv.Itoa(p.PID())
	// The command name may contain any character. It is followed by the state and 10 more fields,
	// and then by utime and stime.
	if data, err := os.ReadFile(dir + "/stat"); err == nil {
		if fields := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:]); len(fields) >= 13 {
			user, _ := strconv.ParseInt(string(fields[11]), 10, 64)
			system, _ := strconv.ParseInt(string(fields[12]), 10, 64)
			u.CPU = time.Duration(user+system) * clockTick
		}
	}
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
