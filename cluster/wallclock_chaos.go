//go:build chaos

package cluster

import "time"

// wallClock is the machine's clock, wrong by the duration in the tap file clock-<pid>.
func wallClock() time.Time { return time.Now().Add(readTapDuration("clock")) }
