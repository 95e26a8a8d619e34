package invariant

import "fmt"

// Violation is like fmt.Errorf, but starts the message with "VIOLATION" and ids, which marks a test
// failure as proof of a bug. ids lists invariants from docs/internals/invariants.md, as in "S1" or
// "S1, S4".
func Violation(ids, format string, args ...any) error {
	return fmt.Errorf("VIOLATION %s: %w", ids, fmt.Errorf(format, args...))
}
