//go:build !linux

package bind

// PortOwner cannot find the process that listens on a port here.
func PortOwner(string) (pid int, name string) { return 0, "" }
