package command

import (
	"runtime"
	"sync"
)

// Programs are started from one thread, which lives as long as any of them: the kernel
// kills a program when the thread that started it ends. No program costs a thread of
// its own, as Go ends the whole worker when the system refuses it another thread.

// spareThreads is how many the worker has from the start, so that it gets by with them when
// its programs have used up the processes of its control group.
const spareThreads = 16

// reserveThreadsOnce does so once.
var reserveThreadsOnce = sync.OnceFunc(reserveThreads)

// reserveThreads makes Go start threads until it has that many to spare, which it then keeps.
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

// launch runs start on that thread. A program that has begun keeps the thread.
func (c *commandRegistry) launch(start func()) {
	c.mu.Lock()
	if c.starts == nil {
		c.starts = make(chan func())
		go launchLoop(c.starts)
	}
	starts := c.starts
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
	defer runtime.UnlockOSThread() // Go keeps the thread for others
	for start := range starts {
		start()
	}
}

// stopLaunching is called with mu held, when no program is left.
func (c *commandRegistry) stopLaunching() {
	if c.starts != nil {
		close(c.starts)
		c.starts = nil
	}
}
