package command

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"
)

// A scan spares the processes of a running command. If the command finishes during that scan, one
// more scan must follow.
func TestCommandThatFinishesDuringAScanGetsAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &commandRegistry{runIDPrefix: rand.Text(), live: map[string]int{}, scanDelay: minScanInterval}
		runID := c.register()
		scans := 0
		c.killByRunID = func(_ string, shouldKill func(string) bool) int {
			scans++
			if !shouldKill(runID) {
				c.unregister(runID)
			}
			return 0
		}
		c.unregister(c.register()) // another command schedules the first scan
		time.Sleep(time.Minute)
		c.mu.Lock()
		defer c.mu.Unlock()
		if scans != 2 {
			t.Errorf("got %d scans, want 2", scans)
		}
	})
}
