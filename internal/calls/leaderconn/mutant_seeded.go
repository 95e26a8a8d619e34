//go:build mutant

package leaderconn

// mutant is the id of the bug that this build deliberately contains, for mutation testing.
// scripts/mutants.sh sets it through the linker.
var mutant string

// Mutated reports whether the bug of that name is seeded.
func Mutated(name string) bool { return mutant == name }
