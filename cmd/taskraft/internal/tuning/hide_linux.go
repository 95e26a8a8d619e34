package tuning

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// HideProcessMemory keeps the memory and the environment of this process, where tokens and keys are, from other
// processes of its user: of /proc they then see what every user may see, and no debugger attaches.
// It leaves no core dump either, so who asks the runtime for one (GOTRACEBACK=crash) is not hidden.
func HideProcessMemory() error {
	if os.Getenv("GOTRACEBACK") == "crash" {
		return nil
	}
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("hide this process's memory from others: %w", err)
	}
	return nil
}
