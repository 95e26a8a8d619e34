package command

import "testing"

// Go picks the thread, so only some of many launches meet the first one.
func TestLaunchAloneSparesFirstThread(t *testing.T) {
	ended := make(chan struct{})
	close(ended)
	for range 500 {
		first := true
		if launchAlone(func() { first = onFirstThread() }, ended); first {
			t.Fatal("a program is started from the first thread, or not at all")
		}
	}
}
