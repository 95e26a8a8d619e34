package localcluster

import (
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// NewNetwork makes an empty network namespace, which lives as long as the file is
// open or a process runs in it. It needs the right to.
func NewNetwork() (*os.File, error) {
	type result struct {
		ns  *os.File
		err error
	}
	done := make(chan result)
	go func() {
		runtime.LockOSThread() // and it ends locked: no other goroutine gets this thread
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

// RunInNetwork calls do with the calling goroutine in a network namespace: sockets that it
// makes and processes that it starts belong there. Nil is where this process is.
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
		panic(fmt.Sprintf("leave a network namespace: %v", err)) // other goroutines would run in it
	}
	runtime.UnlockOSThread()
	return doErr
}
