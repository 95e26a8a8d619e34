//go:build mutant

package base

import "time"

// mutant is the name of the deliberate bug that this build enables for mutation testing. The linker
// sets it.
var mutant string

// Mutated reports whether the named bug is enabled in this build.
func Mutated(name string) bool { return mutant == name }

// MutantClock returns the local time, which differs between masters.
func MutantClock() int64 { return time.Now().UnixNano() }
