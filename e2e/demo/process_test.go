//go:build unix

package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

const repository = "../.."

var passingVerdict = regexp.MustCompile(`(?m)^demo: submitted=300 completed=300 wrong=0 lost=0 duplicate_completions=0 leader_kills=1 gap_ms=\d+$`)

// TestDemo runs the program of `make demo`, and checks its last line and its exit status.
func TestDemo(t *testing.T) {
	program, binary, data := buildDemo(t)
	cmd := exec.CommandContext(t.Context(), program, "-taskraft", binary, "-data", data)
	cmd.Dir = repository
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("demo: %v\n%s\n%s", err, out, &stderr)
	}
	lines := strings.Split(strings.TrimRight(string(out), "\n"), "\n")
	if last := lines[len(lines)-1]; !passingVerdict.MatchString(last) {
		t.Errorf("the last line is %q\n%s", last, out)
	}
	readme, err := os.ReadFile(filepath.Join(repository, "README.md"))
	must(t, err)
	if !passingVerdict.Match(readme) {
		t.Error("README.md has no recording of the demo with this last line")
	}
	t.Log(lines[len(lines)-1])
	assertEmptyDir(t, data)
}

// TestDemoInterrupted sends SIGINT in the middle of the demo, which must exit with status 130 and
// leave no process or data behind.
func TestDemoInterrupted(t *testing.T) {
	program, binary, data := buildDemo(t)
	log := filepath.Join(t.TempDir(), "log")
	p, err := localcluster.Start(localcluster.Spec{Name: "demo", Path: program, Args: []string{"-taskraft", binary, "-data", data}, Dir: repository, Log: log})
	must(t, err)
	t.Cleanup(func() { must(t, p.Kill()) })
	must(t, localcluster.Poll(t.Context(), 10*time.Millisecond, "tasks are completed", func() bool {
		return strings.Contains(p.LogTail(1<<20), " completed") || !p.Running()
	}))
	must(t, p.Signal(syscall.SIGINT))
	err = p.Wait(t.Context())
	if p.Exit() != "exit status 130" {
		t.Errorf("after Ctrl-C the demo ended with %v, want exit status 130\n%s", err, p.LogTail(1<<20))
	}
	for _, pid := range regexp.MustCompile(`pid (\d+)`).FindAllStringSubmatch(p.LogTail(1<<20), -1) {
		if line, err := os.ReadFile("/proc/" + pid[1] + "/cmdline"); err == nil && bytes.Contains(line, []byte(data)) {
			t.Errorf("process %s still runs: %q", pid[1], line)
		}
	}
	assertEmptyDir(t, data)
}

// buildDemo builds the demo, and taskraft unless E2E_BINARY names it. data is a directory on the checkout's disk.
func buildDemo(t *testing.T) (program, binary, data string) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	binary = os.Getenv("E2E_BINARY")
	if binary == "" {
		binary = build(t, repository+"/cmd/taskraft")
	}
	data, _, err := localcluster.MakeRunDir(filepath.Join(repository, ".data", "e2e"))
	must(t, err)
	t.Cleanup(func() { _ = os.Remove(data) }) // the logs of a failed demo stay
	return build(t, "."), binary, data
}

func build(t *testing.T, pkg string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "program")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s", "-o", program, pkg).CombinedOutput(); err != nil {
		t.Fatalf("go build %s: %v\n%s", pkg, err, out)
	}
	return program
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func assertEmptyDir(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, entry := range entries {
		t.Errorf("%s was left behind in %s", entry.Name(), dir)
	}
}
