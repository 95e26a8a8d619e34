// Package aligned lets what a process does now and then happen together. On a machine that
// has nothing else to do, being woken up costs more than what is done then: on a virtual
// one 0.1 to 0.4 ms of CPU each time.
package aligned

import "time"

// Epoch is what beats are counted from: the clock's, not the process's, so that the
// processes of one machine share them, and simulations see the same ones each time.
var Epoch = time.Unix(0, 0)

// Next returns how long it is until the next whole multiple of every since Epoch, or
// until the one after it when that is less than an eighth of every away: while a clock
// is being adjusted a timer may fire early, and its owner must not do the same twice.
func Next(interval time.Duration) time.Duration {
	remaining := interval - time.Since(Epoch)%interval
	if remaining < interval/8 {
		remaining += interval
	}
	return remaining
}
