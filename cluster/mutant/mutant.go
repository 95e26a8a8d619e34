//go:build !mutant

// Package mutant enables bugs that are deliberately seeded in the cluster code, to verify that the
// simulator finds them (make mutants). In a build with the tag mutant, a linker flag selects one
// bug. In all other builds, the compiler removes the code that On guards.
package mutant

// On reports whether the named bug is enabled.
func On(string) bool { return false }
