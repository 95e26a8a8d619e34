//go:build !mutant

package leaderconn

// Mutated reports whether the named bug is deliberately seeded in the SDKs, to check that the
// cluster simulator finds it (make mutants). In normal builds it is constantly false, so the
// compiler removes the code that it guards.
func Mutated(string) bool { return false }
