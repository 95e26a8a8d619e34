//go:build !mutant

package base

// Mutated reports whether the named bug is deliberately enabled, to check that the simulator finds
// it (make mutants). Without the build tag mutant it is always false, so the compiler removes the
// code that it guards.
func Mutated(string) bool { return false }

// MutantClock returns the local time for the seeded bug that reads a clock. Other builds never call it.
func MutantClock() int64 { return 0 }
