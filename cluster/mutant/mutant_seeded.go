//go:build mutant

package mutant

// name is the bug to enable. It is set by the linker.
var name string

// On reports whether the named bug is enabled.
func On(bug string) bool { return name == bug }
