package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// countInstructions starts to count the processes' instructions in user space. Call stop once.
func countInstructions(pids []int) (stop func() (uint64, error)) {
	return countEvent(unix.PERF_TYPE_HARDWARE, unix.PERF_COUNT_HW_INSTRUCTIONS, pids)
}

// countEvent counts an event of perf_event_open. stop also reports a failure to start.
func countEvent(kind uint32, event uint64, pids []int) (stop func() (uint64, error)) {
	counters, err := openCounters(pids, &unix.PerfEventAttr{
		Type: kind, Config: event,
		Bits:        unix.PerfBitInherit | unix.PerfBitExcludeKernel | unix.PerfBitExcludeHv,
		Read_format: unix.PERF_FORMAT_TOTAL_TIME_ENABLED | unix.PERF_FORMAT_TOTAL_TIME_RUNNING,
	})
	return func() (uint64, error) {
		var sum, enabled, running uint64
		for _, f := range counters {
			var got struct{ Value, Enabled, Running uint64 }
			err = errors.Join(err, binary.Read(f, binary.NativeEndian, &got), f.Close())
			sum += got.Value
			enabled += got.Enabled
			running += got.Running
		}
		if err == nil && running < enabled-enabled/1000 {
			err = errors.New("the CPU's counters were available for only part of the time")
		}
		return sum, err
	}
}

// openCounters opens a counter for each thread, which later threads inherit. The caller must close
// the counters even after an error.
func openCounters(pids []int, attr *unix.PerfEventAttr) (counters []*os.File, err error) {
	for _, pid := range pids {
		threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		if err != nil {
			return counters, err
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name()) // the directory has only numbers
			fd, err := unix.PerfEventOpen(attr, id, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
			if errors.Is(err, unix.ENOENT) {
				return counters, errors.New("this machine has no such counter")
			}
			if err != nil {
				return counters, os.NewSyscallError("perf_event_open", err)
			}
			counters = append(counters, os.NewFile(uintptr(fd), "counter"))
		}
	}
	return counters, nil
}
