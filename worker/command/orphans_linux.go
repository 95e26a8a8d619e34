package command

import (
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// PID 1 of a container inherits the processes whose parents have exited, and has to reap them. It
// must not reap the children of os/exec, which waits for them by pid.

// reapGroup reaps the process group of a command whose leader has already been reaped. If some
// members have not exited yet, it retries after delay, which doubles each time up to about a
// second.
func reapGroup(pgid int, delay time.Duration) {
	for {
		pid, err := syscall.Wait4(-pgid, nil, syscall.WNOHANG, nil)
		switch {
		case pid > 0 || errors.Is(err, syscall.EINTR):
			continue
		case err == nil && delay < time.Second:
			time.AfterFunc(delay, func() { reapGroup(pgid, 2*delay) })
		}
		return
	}
}

// reapOrphans reaps inherited children that have exited, and returns how many it leaves for the
// next call. It reaps a zombie only when it sees it for the second time, because os/exec would have
// reaped its own child by then. It ignores children in this process's own group, which cannot come
// from commands because those have their own groups. The caller must hold c.mu.
func (c *commandRegistry) reapOrphans() (remaining int) {
	if !adoptsOrphans() {
		return 0
	}
	running := map[int]bool{}
	for _, pgid := range c.live {
		running[pgid] = true
	}
	seen := map[int]bool{}
	for _, pid := range listPIDs() {
		p, ok := readProcStat(pid)
		if !ok || !p.zombie || p.parent != os.Getpid() || p.group == syscall.Getpgrp() || running[pid] {
			continue
		}
		if c.orphans[pid] {
			_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // another goroutine may have reaped it
			continue
		}
		seen[pid] = true
	}
	c.orphans = seen
	return len(seen)
}

// adoptsOrphans reports whether this process inherits its orphaned descendants, as PID 1 or as a
// subreaper.
func adoptsOrphans() bool {
	if os.Getpid() == 1 {
		return true
	}
	const prGetChildSubreaper = 37
	var isSubreaper int32
	_, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, prGetChildSubreaper, uintptr(unsafe.Pointer(&isSubreaper)), 0)
	return errno == 0 && isSubreaper != 0
}
