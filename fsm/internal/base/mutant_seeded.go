//go:build mutant

package base

import "time"

// mutant names the seeded bug; the linker sets it.
var mutant string

// Mutated reports whether the named bug is the seeded one.
func Mutated(name string) bool { return mutant == name }

// MutantClock returns the local time, which differs between masters.
func MutantClock() int64 { return time.Now().UnixNano() }
