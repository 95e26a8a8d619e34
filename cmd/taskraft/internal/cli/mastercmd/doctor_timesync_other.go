//go:build !linux

package mastercmd

// clockSynchronized returns known == false, because the query is implemented only on Linux.
func clockSynchronized() (synchronized, known bool) { return false, false }
