package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestCrashIsAppendedToCrashLog(t *testing.T) {
	crashLog = os.Getenv("CRASH_LOG_OF_CHILD")
	if crashLog != "" {
		enableCrashLog()
		go panic("on purpose")
		select {}
	}
	file := filepath.Join(t.TempDir(), "crashes.log")
	if err := os.WriteFile(file, []byte("earlier\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "CRASH_LOG_OF_CHILD="+file, "TMPDIR="+t.TempDir())
	stderr, _ := cmd.CombinedOutput()
	copied, err := os.ReadFile(file)
	if err != nil || !strings.HasPrefix(string(copied), "earlier\npanic: on purpose") || !strings.Contains(string(stderr), "panic: on purpose") {
		t.Errorf("error %v; the file has %q, and standard error %q", err, copied, stderr)
	}
}
