//go:build !linux

package localcluster

// Usage returns the zero value, because resource usage is available only on Linux.
func (p *Process) Usage() Usage { return Usage{} }
