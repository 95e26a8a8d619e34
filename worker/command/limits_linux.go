package command

import (
	"syscall"
	"time"
)

const canLimit = true

// rlimits returns the limits that are set, in the format of stub.Plan: resource, soft limit and
// hard limit for each.
func (l Limits) rlimits() (out []uint64) {
	for _, limit := range []struct {
		which, soft, add uint64 // add is how far the hard limit is above the soft one
	}{
		{syscall.RLIMIT_AS, uint64(l.Memory), 0},
		{syscall.RLIMIT_CPU, uint64(l.CPU / time.Second), 1},
		{syscall.RLIMIT_FSIZE, uint64(l.FileSize), 0},
		{syscall.RLIMIT_NOFILE, uint64(l.Files), 0},
	} {
		if limit.soft != 0 {
			out = append(out, limit.which, limit.soft, limit.soft+limit.add)
		}
	}
	return out
}
