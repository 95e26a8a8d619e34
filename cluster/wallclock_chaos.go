//go:build chaos

package cluster

import "time"

// wallClock returns the time of the machine's wall clock, plus the skew that a chaos test has
// written to the file clock-<pid> (see readInjectedDuration).
func wallClock() time.Time { return time.Now().Add(readInjectedDuration("clock")) }
