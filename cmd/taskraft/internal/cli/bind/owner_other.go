//go:build !linux

package bind

// PortOwner always returns 0 and "", because finding a port's process is supported only on Linux.
func PortOwner(string) (pid int, name string) { return 0, "" }
