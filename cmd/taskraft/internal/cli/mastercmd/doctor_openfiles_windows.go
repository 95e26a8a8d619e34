package mastercmd

import "math"

// openFileLimit returns how many files this process may have open: the system has no limit.
func openFileLimit() (uint64, error) { return math.MaxUint64, nil }
