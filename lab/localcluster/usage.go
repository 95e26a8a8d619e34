package localcluster

import "time"

// Usage is the resource usage of a process, as the operating system reports it.
type Usage struct {
	CPU          time.Duration // user and system time
	RSS, PeakRSS int64         // the current and the peak resident memory, in bytes
	AnonRSS      int64         // the part of RSS that no file backs, which the kernel cannot drop
}
