// Package notify tells goroutines of changes through channels, so that they can wait in a select.
// A [Wakeup] wakes one goroutine, and a [Value] broadcasts its changes to all watchers. The sender never
// waits for a receiver, and notifications that a receiver has not yet seen coalesce into one.
package notify
