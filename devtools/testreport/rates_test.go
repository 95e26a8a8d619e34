package main

import (
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestRates(t *testing.T) {
	passes := goTest{"TestA", "pass", ""}
	for name, tt := range map[string]struct {
		runs map[string]fileTree
		want string
	}{
		"no failure": {
			map[string]fileTree{"idle-1": unitPasses(passes)},
			"\nDifferent tests: 1. Failed runs: idle 0 of 1 (0 %)\n",
		},
		"executions count, but skips do not": {
			map[string]fileTree{
				"idle-1":   unitPasses(passes, goTest{"TestA", "skip", ""}),
				"loaded-1": unitFails(failsWith("TestA", "no leader"), passes, failsWith("TestA", "no leader"), failsWith("TestA", "port in use")),
				"loaded-2": unitFails(passes, failsWith("TestB/one", "too late"), goTest{"TestB", "fail", ""}),
			}, `
Failure rates:
  rpc TestA: idle 0 of 1 (0 %), loaded 3 of 5 (60 %)
      a_test.go:3: no leader
      a_test.go:3: port in use
      output: all/loaded-1/unit
      $ make unit ONLY='rpc TestA' TESTARGS='-v'
  rpc TestB/one: loaded 1 of 1 (100 %)
      a_test.go:3: too late
      output: all/loaded-2/unit
      $ make unit ONLY='rpc TestB' TESTARGS='-v'

Different tests: 3. Failed runs: idle 0 of 1 (0 %), loaded 2 of 2 (100 %)
`,
		},
		"a hang is an execution, and is listed once": {
			map[string]fileTree{"idle-1": {"run/stages": "unit 124 9\n", "run/unit/unit.json": goTestJSON("rpc", "", passes, goTest{name: "TestA"})}}, `
Failure rates:
  rpc TestA: idle 1 of 2 (50 %)
      did not finish
      output: all/idle-1/unit
      $ make unit ONLY='rpc' TESTARGS='-v'

Different tests: 1. Failed runs: idle 1 of 1 (100 %)
`,
		},
		"a setup that fails in the first run": {
			map[string]fileTree{"idle-1": unitFails(goTest{"", "", "no database\n"}), "idle-2": unitPasses(passes)}, `
Failure rates:
  rpc: idle 1 of 2 (50 %)
      no database
      output: all/idle-1/unit
      $ make unit ONLY='rpc' TESTARGS='-v'

Different tests: 1. Failed runs: idle 1 of 2 (50 %)
`,
		},
		"a random order": {
			map[string]fileTree{"idle-1": unitFails(shuffled, failsWith("TestA", "left over"))}, `
Failure rates:
  rpc TestA: idle 1 of 1 (100 %)
      a_test.go:3: left over
      output: all/idle-1/unit
      $ make unit ONLY='rpc TestA' TESTARGS='-v'
      $ make unit ONLY='rpc' TESTARGS='-v -shuffle=17'

Different tests: 1. Failed runs: idle 1 of 1 (100 %)
`,
		},
		"a stage without a test framework": {
			map[string]fileTree{
				"idle-1": {"run/stages": "chaos 0 9\n", "run/chaos/output.log": ""},
				"idle-2": {"run/stages": "chaos 1 9\n", "run/chaos/output.log": "chaos: FAILED: too slow\n"},
			}, `
Failure rates:
  chaos: idle 1 of 2 (50 %)
      chaos: FAILED: too slow
      output: all/idle-2/chaos
      $ make chaos TESTARGS='-v'

Different tests: 0. Failed runs: idle 1 of 2 (50 %)
`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			fileTree{}.chdirInto(t)
			for dir, run := range tt.runs {
				run.write(t, func(name string) string { return "all/" + dir + strings.TrimPrefix(name, "run") })
			}
			var out strings.Builder
			ok, err := reportRates(&out, "all", "-v")
			if diff := cmp.Diff(tt.want, out.String()); diff != "" || err != nil || ok == strings.Contains(tt.want, "Failure rates") {
				t.Errorf("ok %v, error %v, summary (-want +got):\n%s", ok, err, diff)
			}
		})
	}
}

// A mistyped selection must not look like a test that never fails.
func TestNoRatesWithoutTests(t *testing.T) {
	for _, run := range []fileTree{unitPasses(), unitPasses(goTest{"TestA", "skip", ""}), unitFails()} {
		fileTree{}.chdirInto(t)
		run.write(t, func(name string) string { return "idle-1" + strings.TrimPrefix(name, "run") })
		if ok, err := reportRates(io.Discard, ".", ""); ok || err == nil || !strings.Contains(err.Error(), "no test was executed") {
			t.Errorf("%v: ok %v, error %v", run, ok, err)
		}
	}
}

func TestRatesRejectBuildError(t *testing.T) {
	fileTree{
		"idle-1/stages":         "unit 1 9\n",
		"idle-1/unit/unit.json": `{"ImportPath":"p","Action":"build-output","Output":"undefined: x"}` + "\n" + `{"Action":"fail","Package":"p","FailedBuild":"p"}`,
	}.chdirInto(t)
	if ok, err := reportRates(io.Discard, ".", ""); ok || err == nil || err.Error() != "p does not compile: undefined: x" {
		t.Errorf("ok %v, error %v", ok, err)
	}
}
