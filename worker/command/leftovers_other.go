//go:build !linux

package command

import "time"

// hasJobOutsideGroup always returns false, because only Linux shows the run id of a process.
func hasJobOutsideGroup(int, string, time.Time) bool { return false }
