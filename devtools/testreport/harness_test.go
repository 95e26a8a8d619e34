package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fileTree maps paths to file contents. The results of a run are under run/.
type fileTree map[string]string

func (f fileTree) write(t *testing.T, rename func(string) string) {
	t.Helper()
	for name, text := range f {
		name = rename(name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// chdirInto writes the files to a temporary directory and makes it the working directory. The lists
// of expected skips and known failures are empty unless f contains them.
func (f fileTree) chdirInto(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	fileTree{expectedSkipsFile: "", knownFailuresFile: ""}.write(t, filepath.Clean)
	f.write(t, filepath.Clean)
}

// reportOn calls report on a run. reruns holds the results of the successive reruns, and the test
// fails unless exactly those are used.
func reportOn(t *testing.T, o options, reruns []fileTree, run fileTree) (summary string, ok bool) {
	t.Helper()
	run.chdirInto(t)
	o.dir = "run"
	if o.deadline.IsZero() {
		o.deadline = time.Now().Add(time.Hour)
	}
	var out strings.Builder
	ok, err := report(&out, o, func(f *failure, dir string, _ time.Duration) error {
		if len(reruns) == 0 {
			return fmt.Errorf("%s is rerun once too often", f.name)
		}
		reruns[0].write(t, func(name string) string { return dir + strings.TrimPrefix(name, "run") })
		reruns = reruns[1:]
		return nil
	})
	if err != nil || len(reruns) > 0 {
		t.Fatalf("error %v, %d reruns are missing; the summary is:\n%s", err, len(reruns), &out)
	}
	return out.String(), ok
}

// goTest describes a test for goTestJSON: its name, its final action ("" if it never finishes), and
// its output. An empty name stands for the package's own output.
type goTest struct{ name, action, output string }

// goTestJSON returns the output of go test -json for one package. action is the package's final
// action, or "" if it never finishes.
func goTestJSON(pkg, action string, tests ...goTest) string {
	var b strings.Builder
	emit := func(e goEvent) {
		e.Package = modulePrefix + pkg
		if e.Action != "" {
			_ = json.NewEncoder(&b).Encode(e)
		}
	}
	for _, t := range tests {
		if t.name != "" {
			emit(goEvent{Action: "run", Test: t.name})
		}
		emit(goEvent{Action: "output", Test: t.name, Output: t.output})
		emit(goEvent{Action: t.action, Test: t.name, Elapsed: map[string]float64{"TestSlow": 61.2}[t.name]})
	}
	emit(goEvent{Action: action})
	return b.String()
}

// unitFails returns a run in which package rpc has failed.
func unitFails(tests ...goTest) fileTree {
	return fileTree{"run/stages": "unit 1 9\n", "run/unit/unit.json": goTestJSON("rpc", "fail", tests...), "run/unit/unit.failed": ""}
}

func unitPasses(tests ...goTest) fileTree {
	return fileTree{"run/stages": "unit 0 9\n", "run/unit/unit.json": goTestJSON("rpc", "pass", tests...)}
}

func failsWith(name, message string) goTest {
	return goTest{name, "fail", "    a_test.go:3: " + message + "\n"}
}

func manyFailures(n int) fileTree {
	tests := make([]goTest, n)
	for i := range tests {
		tests[i] = failsWith(fmt.Sprint("Test", i), "no leader")
	}
	return unitFails(tests...)
}
