package tuning

import (
	"testing"
	"time"
)

func TestParseBusyTime(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"cpu  100 20 30 4000 500 6 7 80 9 0\ncpu0 1 1 1 1 1 1 1 1 1 1\n": (100 + 20 + 30 + 6 + 7) * clockTick,
		"cpu  100 20 30\n":         0,
		"cpu  1 2 x 4 5 6 7\n":     0,
		"intr 1 2 3 4 5 6 7 8 9\n": 0,
		"":                         0,
	} {
		if got := parseBusyTime([]byte(text)); got != want {
			t.Errorf("busy(%q) = %v, want %v", text, got, want)
		}
	}
	if all, own := MachineCPU(), CPUTime(); all < own-time.Second {
		t.Errorf("the machine has used %v, and this process %v", all, own)
	}
}
