package localcluster

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// RunAsUser calls do with the calling goroutine's file system user id set to uid, so that the
// sockets that do creates belong to that user. It returns os.ErrPermission unless this process runs
// as root.
func RunAsUser(uid int, do func() error) error {
	if os.Geteuid() != 0 {
		return os.ErrPermission
	}
	runtime.LockOSThread()
	previousUID, err := unix.SetfsuidRetUid(uid)
	if err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("play user %d: %w", uid, err)
	}
	doErr := do()
	if _, err := unix.SetfsuidRetUid(previousUID); err != nil {
		// The thread still has the wrong user id. If the program continued, other goroutines would
		// run as that user.
		panic(fmt.Sprintf("play user %d no more: %v", uid, err))
	}
	runtime.UnlockOSThread()
	return doErr
}
