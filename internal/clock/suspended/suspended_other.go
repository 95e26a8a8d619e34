//go:build !linux && !darwin

package suspended

import "time"

// Total returns 0, because the time asleep is unknown on this system.
func Total() time.Duration { return 0 }
