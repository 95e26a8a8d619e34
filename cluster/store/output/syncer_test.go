package output

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNonDurableOutputIsSyncedWhileFileGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestCluster(t, 3, nil)
		for task := uint64(1); task <= 3; task++ {
			must(t, g.write(0, lossyRule, task, 0, randomBytes(1, 1000), true))
			time.Sleep(2 * time.Second)
			synctest.Wait()
			for i := range 3 {
				synced := g.store(i).filesWhere(func(f *outputFile) bool { return f.dirSynced.Load() && !f.unsynced.Load() })
				if len(synced) != 1 {
					t.Fatalf("master %d has not synced the output of task %d", i, task)
				}
			}
		}
	})
}
