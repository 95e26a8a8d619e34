//go:build !linux

package tuning

import "time"

// MachineCPU returns 0, because the machine's total CPU time is known only on Linux.
func MachineCPU() time.Duration { return 0 }
