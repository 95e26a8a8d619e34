// Package aligned aligns the timers of periodic work, so that they fire together. On an idle
// machine a wakeup costs more than the work itself: 0.1 to 0.4 ms of CPU time on a virtual machine.
package aligned

import "time"

// Epoch is the origin from which intervals are counted. It does not depend on the start of the
// process, so the processes of one machine wake together, and simulations are repeatable.
var Epoch = time.Unix(0, 0)

// Next returns the time until the next multiple of interval since Epoch. If that is less than an
// eighth of interval, it returns the time until the following multiple. A timer may fire early
// while the clock is being adjusted, and the caller must not do its work twice.
func Next(interval time.Duration) time.Duration {
	remaining := interval - time.Since(Epoch)%interval
	if remaining < interval/8 {
		remaining += interval
	}
	return remaining
}
