//go:build !chaos

package cluster

import "time"

// wallClock returns the time of the machine's wall clock, which may jump.
func wallClock() time.Time { return time.Now() }
