//go:build !linux

package localcluster

import "time"

// CPUTime returns 0, because resource usage is available only on Linux.
func CPUTime(int) time.Duration { return 0 }

// Usage returns the zero value, because resource usage is available only on Linux.
func (p *Process) Usage() Usage { return Usage{} }
