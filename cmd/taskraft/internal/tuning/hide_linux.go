package tuning

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// HideProcessMemory protects this process's memory and environment, which hold tokens and keys,
// from other processes of the same user. Those processes then see in /proc only what any user can
// see, and cannot attach a debugger. The setting also disables core dumps, so it is skipped if
// GOTRACEBACK=crash requests one.
func HideProcessMemory() error {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return nil
	}
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("hide this process's memory from others: %w", err)
	}
	return nil
}
