package chanmutex

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Goroutines that wait for a Mutex do not keep virtual time from advancing while the holder sleeps.
func TestWaitersDoNotBlockVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New()
		var held, got sync.WaitGroup
		n := 0
		l.Lock()
		for range 10 {
			got.Go(func() {
				l.Lock()
				defer l.Unlock()
				n++
			})
		}
		held.Go(func() {
			defer l.Unlock()
			time.Sleep(time.Hour)
			if n != 0 {
				t.Errorf("%d others were let in", n)
			}
		})
		held.Wait()
		got.Wait()
		if n != 10 {
			t.Errorf("%d of 10 got the mutex", n)
		}
		if !l.TryLock() {
			t.Error("a mutex that is not held cannot be locked")
		}
		if l.TryLock() {
			t.Error("a mutex was locked twice")
		}
	})
}
