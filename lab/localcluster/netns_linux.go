package localcluster

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// NewNetwork creates an empty network namespace, which exists while the file is open or a process
// runs in it. It needs the permission to create namespaces.
func NewNetwork() (*os.File, error) {
	type result struct {
		ns  *os.File
		err error
	}
	done := make(chan result)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread exits and no other goroutine runs in the namespace
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			done <- result{nil, fmt.Errorf("make a network namespace: %w", err)}
			return
		}
		ns, err := openThreadNetwork()
		done <- result{ns, err}
	}()
	m := <-done
	return m.ns, m.err
}

// openThreadNetwork opens the calling thread's network namespace.
func openThreadNetwork() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") }

// RunInNetwork calls do with the calling goroutine in a network namespace, so that the sockets and
// processes that do creates belong to that namespace. If ns is nil, do runs in the current
// namespace.
func RunInNetwork(ns *os.File, do func() error) error {
	if ns == nil {
		return do()
	}
	runtime.LockOSThread()
	original, err := openThreadNetwork()
	if err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter a network namespace: %w", err)
	}
	defer original.Close()
	if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter a network namespace: %w", err)
	}
	doErr := do()
	if err := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET); err != nil {
		// otherwise other goroutines would run in the namespace
		panic(fmt.Sprintf("leave a network namespace: %v", err))
	}
	runtime.UnlockOSThread()
	return doErr
}
