package command

import (
	"runtime"
	"sync"
)

// All commands are started from one OS thread, which lives as long as any of them, because the
// kernel kills a command when the thread that started it exits (Pdeathsig). Commands do not get a
// thread each, because the Go runtime aborts the whole worker if it cannot create a thread.

// spareThreads is how many OS threads the worker creates in advance, so that it keeps working when
// its commands have exhausted the process limit of its cgroup.
const spareThreads = 16

var reserveThreadsOnce = sync.OnceFunc(reserveThreads)

// reserveThreads forces the Go runtime to create spareThreads threads, which it then retains as
// idle threads.
func reserveThreads() {
	var locked, wg sync.WaitGroup
	locked.Add(spareThreads)
	for range spareThreads {
		wg.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
		})
	}
	wg.Wait()
}

// launch calls start on the OS thread from which all commands are started, and waits for it to
// return. The caller's command must be registered, which keeps that thread alive.
func (c *commandRegistry) launch(start func()) {
	c.mu.Lock()
	if c.launchRequests == nil {
		c.launchRequests = make(chan func())
		go launchLoop(c.launchRequests)
	}
	starts := c.launchRequests
	c.mu.Unlock()
	done := make(chan struct{})
	starts <- func() {
		defer close(done)
		start()
	}
	<-done
}

func launchLoop(starts <-chan func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread() // unlocking keeps the thread alive for other goroutines
	for start := range starts {
		start()
	}
}

// stopLaunching releases the OS thread from which all commands are started. It is called when no
// command remains. The caller must hold c.mu.
func (c *commandRegistry) stopLaunching() {
	if c.launchRequests != nil {
		close(c.launchRequests)
		c.launchRequests = nil
	}
}
