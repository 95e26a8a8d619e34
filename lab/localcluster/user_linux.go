package localcluster

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// RunAsUser calls do with the calling goroutine as another user: sockets that it makes are his. Only root
// can play others, so it returns os.ErrPermission to them.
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
		panic(fmt.Sprintf("play user %d no more: %v", uid, err)) // other goroutines would run as him
	}
	runtime.UnlockOSThread()
	return doErr
}
