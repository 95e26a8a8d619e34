//go:build linux || darwin

package suspended

import (
	"time"

	"golang.org/x/sys/unix"
)

// Total returns the time that the machine has slept since it booted, or 0 if that is unknown.
func Total() time.Duration {
	var awake, all unix.Timespec
	if unix.ClockGettime(clockWithoutSleep, &awake) != nil || unix.ClockGettime(clockWithSleep, &all) != nil {
		return 0
	}
	return time.Duration(all.Nano() - awake.Nano()).Round(time.Second)
}
