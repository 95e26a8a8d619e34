//go:build !chaos

package cluster

// buildHooks returns the hooks that this build always has.
func buildHooks() testHooks { return testHooks{} }
