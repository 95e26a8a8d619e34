package command

import (
	"errors"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// The first process of a container gets the children of those that end before them,
// and has to reap them. os/exec reaps what it has started, by number: its children
// must be left to it.

// reapGroup reaps the group of a program that was itself reaped. Those who are still
// about to die are looked for again, after a pause that doubles.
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

// reapOrphans reaps adopted children that have ended, and returns how many it leaves
// to the next call: it reaps what it has seen before, since os/exec is quicker than
// that. Children in this process's own group are never adopted ones, whose programs
// had groups of their own. Called with mu held.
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

// adoptsOrphans reports whether this process gets the orphans among its descendants.
func adoptsOrphans() bool {
	if os.Getpid() == 1 {
		return true
	}
	const prGetChildSubreaper = 37
	var isSubreaper int32
	_, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, prGetChildSubreaper, uintptr(unsafe.Pointer(&isSubreaper)), 0)
	return errno == 0 && isSubreaper != 0
}
