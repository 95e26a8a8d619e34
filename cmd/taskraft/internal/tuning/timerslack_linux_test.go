package tuning

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Every thread gets the new timer slack, including the runtime's threads that start before main.
func TestRelaxTimers(t *testing.T) {
	if os.Getenv("RELAX_TIMERS") == "" { // use a child process, because RelaxTimers re-executes the binary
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
			continue // the thread has exited
		}
		if got := strings.TrimSpace(string(b)); got != strconv.Itoa(timerSlackNanos) {
			t.Errorf("timer slack of %s: %s ns, want %d", thread, got, timerSlackNanos)
		}
	}
}
