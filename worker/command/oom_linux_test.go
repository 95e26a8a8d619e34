package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOOMKillsAreExplained(t *testing.T) {
	const oom = `echo oom_kill 4 > "$EVENTS"; `
	for text, want := range map[string]bool{
		oom + `kill -9 $$`:                 true,
		oom + `sh -c 'kill -9 $$'; exit`:   true,
		oom + `sh -c 'kill -9 $$'; exit 1`: true,
		oom + `sh -c 'kill -9 $$'; exit 0`: true,
		oom + `exit 1`:                     false,
		`kill -9 $$`:                       false,
	} {
		r := newTestRunner(t, "*")
		r.oom.file = writeScript(t, "memory.events", "oom 9\noom_kill 3\n", 0o600)
		p := sh(text)
		p.Env = env{"EVENTS": r.oom.file}
		res, err := runPayload(t, t.Context(), r, p)
		if strings.Contains(fmt.Sprint(err, res.Stderr), "out of memory") != want {
			t.Errorf("%s: got %v", text, err)
		}
		if want && r.oom.claim(3) {
			t.Errorf("%s: one kill explains two failures", text)
		}
	}
}

func TestOwnCgroupCounterTakesPrecedenceForOOM(t *testing.T) {
	for events, want := range map[string]bool{"oom_kill 0\n": false, "oom_kill 1\n": true} {
		r := newTestRunner(t, "*")
		r.oom.file = writeScript(t, "vmstat", "oom_kill 7\n", 0o600)
		group, err := os.Open(filepath.Dir(writeScript(t, "memory.events", events, 0o600)))
		if err != nil {
			t.Fatal(err)
		}
		defer group.Close()
		if got := r.explainOOM(workspace{cgroup: group}, 137, nil, 0); (got != "") != want {
			t.Errorf("%q: got %q", events, got)
		}
	}
}
