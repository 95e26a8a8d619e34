//go:build unix && !linux

package command

import (
	"syscall"
	"time"
)

func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// awaitExit does nothing, because waiting without reaping needs waitid with WNOWAIT.
func awaitExit(int) {}

func killByRunID(string, func(string) bool) int { return 0 }

func (*commandRegistry) reapOrphans() int { return 0 }

func reapGroup(int, time.Duration) {}

func isGroupRunning(pgid int) bool { return syscall.Kill(-pgid, 0) == nil }
