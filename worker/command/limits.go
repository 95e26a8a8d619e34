package command

import (
	"errors"
	"fmt"
	"time"
)

// Limits are the resource limits (rlimits) of a command and of each of its children. Zero inherits
// the worker's limit. They are supported only on Linux, where they are set before the command's
// first instruction.
type Limits struct {
	Memory   int64         // bytes of address space; allocations beyond it fail
	CPU      time.Duration // CPU time, in whole seconds; exceeding it sends SIGXCPU, and SIGKILL a second later
	FileSize int64         // size of any file that the command writes, in bytes; exceeding it sends SIGXFSZ
	Files    int           // number of open files

	// Processes limits the total number of processes and threads of a command and its children. It
	// requires Config.ControlGroup.
	Processes int
}

const (
	minMemoryBytes = 1 << 20
	minFiles       = 8
	maxLimitBytes  = 1 << 50

	minProcesses, maxProcesses = 1, 1 << 22
)

// perProcess returns only the limits that apply to each process separately.
func (l Limits) perProcess() Limits {
	l.Processes = 0
	return l
}

// validate returns an error that lists all invalid limits.
func (l Limits) validate() error {
	var errs []error
	between := func(what string, n, low, high int64, unit string) {
		if n != 0 && (n < low || n > high) {
			errs = append(errs, fmt.Errorf("limit of %s: got %d%s, want %d to %d", what, n, unit, low, high))
		}
	}
	between("memory", l.Memory, minMemoryBytes, maxLimitBytes, " bytes")
	between("file size", l.FileSize, 1, maxLimitBytes, " bytes")
	between("open files", int64(l.Files), minFiles, 1<<20, "")
	between("processes", int64(l.Processes), minProcesses, maxProcesses, "")
	if l.CPU != 0 && (l.CPU < time.Second || l.CPU%time.Second != 0) {
		errs = append(errs, fmt.Errorf("limit of CPU time: got %s, want whole seconds, at least one", l.CPU))
	}
	if l != (Limits{}) && !canLimit {
		errs = append(errs, errors.New("resource limits are supported on Linux only"))
	}
	return errors.Join(errs...)
}
