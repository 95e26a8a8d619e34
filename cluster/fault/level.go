package fault

import "fmt"

// LevelError reports that a call needs a higher feature level than the cluster has. It matches ErrCannotRaiseLevel.
type LevelError struct {
	What  string // the option that needs the level
	Level uint16
}

func (e *LevelError) Error() string {
	return fmt.Sprintf("%s needs feature level %d: see taskraft cluster finalize", e.What, e.Level)
}

// Is implements [errors.Is].
func (e *LevelError) Is(target error) bool { return target == ErrCannotRaiseLevel }
