//go:build chaos

package cluster

import "time"

// wallClock returns the time of the machine's wall clock, skewed by the duration in the tap file
// clock-<pid>.
func wallClock() time.Time { return time.Now().Add(readInjectedDuration("clock")) }
