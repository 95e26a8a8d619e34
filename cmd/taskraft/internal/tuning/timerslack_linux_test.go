package tuning

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// TestRelaxTimers asks the kernel for the setting of every thread, those of the
// runtime that came before main among them.
func TestRelaxTimers(t *testing.T) {
	if os.Getenv("RELAX_TIMERS") == "" { // in a process of its own, since it begins anew
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestRelaxTimers$")
		cmd.Env = append(os.Environ(), "RELAX_TIMERS=here")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	RelaxTimers()
	threads, err := filepath.Glob("/proc/self/task/*")
	if err != nil || len(threads) < 2 {
		t.Fatalf("threads %v, error %v; want two at least", threads, err)
	}
	for _, thread := range threads {
		b, err := os.ReadFile(filepath.Join("/proc", filepath.Base(thread), "timerslack_ns"))
		if err != nil {
			continue // it has ended
		}
		if got := strings.TrimSpace(string(b)); got != strconv.Itoa(timerSlackNanos) {
			t.Errorf("timer slack of %s: %s ns, want %d", thread, got, timerSlackNanos)
		}
	}
}
