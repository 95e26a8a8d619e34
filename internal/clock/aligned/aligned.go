// Package aligned aligns the timers of periodic work, so that they fire together. On an idle
// machine a wakeup costs more than the work itself: 0.1 to 0.4 ms of CPU time on a virtual machine.
package aligned

import "time"

// Epoch is the origin from which intervals are counted. It does not depend on the start of the
// process, so the processes of one machine wake together, and simulations are repeatable.
var Epoch = time.Unix(0, 0)

// Next returns the time until the next multiple of interval since Epoch. It skips a multiple that
// is less than an eighth of interval away. This keeps the caller from doing its work twice when its
// timer fires slightly early, as can happen while the clock is being adjusted.
func Next(interval time.Duration) time.Duration {
	remaining := interval - time.Since(Epoch)%interval
	if remaining < interval/8 {
		remaining += interval
	}
	return remaining
}
