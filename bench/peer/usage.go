package peer

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// clockTick is the unit of CPU times in /proc: USER_HZ is 100 wherever Linux runs Go.
const clockTick = 10 * time.Millisecond

// TotalCPUTime adds up the user and system time of the processes and all their descendants,
// including those that have exited.
func TotalCPUTime(pids []int) (sum time.Duration, err error) {
	tree, err := withDescendants(pids)
	if err != nil {
		return 0, err
	}
	for _, pid := range tree {
		cpu, err := cpuTime(pid)
		if err != nil {
			return 0, err
		}
		sum += cpu
	}
	return sum, nil
}

// DeviceBytesWritten returns the bytes that all processes have written since boot to the block
// device that holds dir. It returns 0 for a file system without its own device.
//
// The kernel's per-process counter is unsuitable, because it charges a whole page cache folio, of
// up to 2 MiB, for each write into that folio.
func DeviceBytesWritten(dir string) (uint64, error) {
	var info unix.Stat_t
	if err := unix.Stat(dir, &info); err != nil {
		return 0, fmt.Errorf("find the device of %s: %w", dir, err)
	}
	data, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev)))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read what was written to the device of %s: %w", dir, err)
	}
	fields := strings.Fields(string(data))
	if len(fields) < 7 {
		return 0, fmt.Errorf("read what was written to the device of %s: %q", dir, data)
	}
	sectors, err := strconv.ParseUint(fields[6], 10, 64) // 512-byte sectors; see Linux's Documentation/block/stat.rst
	return sectors * 512, err
}

// LargestRSS returns the resident memory in bytes of the largest of the processes.
func LargestRSS(pids []int) (uint64, error) {
	var largest uint64
	for _, pid := range pids {
		kib, err := readProcField(pid, "status", "VmRSS:")
		if err != nil {
			return 0, err
		}
		largest = max(largest, kib<<10)
	}
	return largest, nil
}

// OwnCPUTime returns the CPU time of this process.
func OwnCPUTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// withDescendants returns pids and all their descendant processes.
func withDescendants(pids []int) ([]int, error) {
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil, err
	}
	children := make(map[int][]int)
	for _, path := range stats {
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		if err != nil {
			continue
		}
		if f, err := readProcStat(pid); err == nil { // the process may have exited since the Glob call
			parent, err := strconv.Atoi(f[1])
			if err == nil {
				children[parent] = append(children[parent], pid)
			}
		}
	}
	var tree []int
	for todo := pids; len(todo) > 0; {
		tree = append(tree, todo...)
		var next []int
		for _, pid := range todo {
			next = append(next, children[pid]...)
		}
		todo = next
	}
	return tree, nil
}

// readProcStat returns the fields of /proc/PID/stat, starting with the process state. It skips the
// preceding name, which may contain any character.
func readProcStat(pid int) ([]string, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return nil, fmt.Errorf("read process accounts: %w", err)
	}
	fields := strings.Fields(string(data[bytes.LastIndexByte(data, ')')+1:]))
	if len(fields) < 15 {
		return nil, fmt.Errorf("read process accounts of %d: %q", pid, data)
	}
	return fields, nil
}

// cpuTime returns the sum of a process's utime, stime, cutime and cstime.
func cpuTime(pid int) (time.Duration, error) {
	fields, err := readProcStat(pid)
	if err != nil {
		return 0, err
	}
	var ticks int64
	for _, f := range fields[11:15] {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("read CPU time of %d: %w", pid, err)
		}
		ticks += n
	}
	return time.Duration(ticks) * clockTick, nil
}

// readProcField returns a number from /proc/PID/file, which consists of "name: number" lines.
func readProcField(pid int, file, name string) (uint64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, fmt.Errorf("read process accounts: %w", err)
	}
	for line := range strings.Lines(string(data)) {
		if f := strings.Fields(line); len(f) >= 2 && f[0] == name {
			return strconv.ParseUint(f[1], 10, 64)
		}
	}
	return 0, fmt.Errorf("read %s of process %d: there is none", name, pid)
}
