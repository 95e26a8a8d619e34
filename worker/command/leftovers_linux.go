package command

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// hasJobOutsideGroup reports whether a command that has exited has left a job running in another
// process group, as timeout(1) and shells with job control do. A daemon, such as ssh-agent, has a
// session of its own, and is not a job.
func hasJobOutsideGroup(pid int, runID string, started time.Time) bool {
	session, _ := unix.Getsid(0) // cannot fail for the calling process
	return slices.ContainsFunc(pidsSince(pid, started), func(other int) bool {
		if sid, err := unix.Getsid(other); err != nil || sid != session {
			return false
		}
		group, err := unix.Getpgid(other)
		if err != nil || group == unix.Getpgrp() || registry.hasProcessGroup(group) {
			return false
		}
		return readRunID(other, runID) == runID
	})
}

// pidsSince returns process ids that include those of all processes that are younger than pid,
// which was created at the time started. The kernel assigns ids in ascending order, so a short
// command is spared a listing of /proc.
func pidsSince(pid int, started time.Time) []int {
	const maxRange = 256
	if time.Since(started) > time.Second { // the ids may have wrapped around
		return listPIDs()
	}
	load, _ := os.ReadFile("/proc/loadavg") // its last field is the newest id; without it, last is 0
	last, _ := strconv.Atoi(string(bytes.TrimSpace(load[bytes.LastIndexByte(load, ' ')+1:])))
	if last < pid || last-pid > maxRange {
		return listPIDs()
	}
	pids := make([]int, last-pid)
	for i := range pids {
		pids[i] = pid + 1 + i
	}
	return pids
}
