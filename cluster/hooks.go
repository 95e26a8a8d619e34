//go:build !chaos

package cluster

// buildHooks returns the default hooks of this build. A regular build has none.
func buildHooks() testHooks { return testHooks{} }
