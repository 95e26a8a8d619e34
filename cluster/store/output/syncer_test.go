package output

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOrdinaryOutputIsSyncedWhileItsFileGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		for task := uint64(1); task <= 3; task++ {
			must(t, g.write(0, lossy, task, 0, noise(1, 1000), true))
			time.Sleep(2 * time.Second)
			synctest.Wait()
			for i := range 3 {
				synced := g.store(i).filesWhere(func(f *file) bool { return f.linked.Load() && !f.unsynced.Load() })
				if len(synced) != 1 {
					t.Fatalf("master %d has not synced the output of task %d", i, task)
				}
			}
		}
	})
}
