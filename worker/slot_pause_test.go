package worker

import (
	"testing"
	"testing/synctest"
	"time"
)

// A worker with more slots than file descriptors fails at the start of each round, and succeeds during the pause.
func TestSuccessesDuringAPauseShortenTheNext(t *testing.T) {
	withSlotFixture(t, 2, func(r *slotFixture) {
		for round := range 8 {
			d, first := r.table.pause()
			if d > minPause*5/4 || first != (round == 0) {
				t.Errorf("round %d: a pause of %v, first %v", round, d, first)
			}
			for range 3 {
				if r.table.recordSuccess() {
					t.Error("it is well during a pause")
				}
			}
			<-time.After(d)
			synctest.Wait()
		}
		if !r.table.recordSuccess() {
			t.Error("it is not well after a success")
		}
	})
}
