package mastercmd

import "math"

// openFileLimit returns how many files this process may have open. Windows has no such limit.
func openFileLimit() (uint64, error) { return math.MaxUint64, nil }
