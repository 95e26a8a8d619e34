// Package suspended reports how long the machine has slept while Go's monotonic clock stood still.
package suspended
