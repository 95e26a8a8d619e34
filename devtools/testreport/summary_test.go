package main

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const (
	pythonResults = `<testsuites><testsuite>
<testcase classname="sdk.python.tests.test_steps" name="test_wrong[a]" time="1"><failure message="assert 1 == 2">def test_wrong():
    # S4: a comment is no message
E   assert 1 == 2</failure></testcase>
<testcase classname="sdk.python.tests.test_steps" name="test_wrong[b]" time="1"><error message="no master"/></testcase>
<testcase classname="" name="sdk.python.tests.test_new"><error message="collection failure">E   ImportError: no module</error></testcase>
</testsuite></testsuites>`
	nodeResults = `<testsuites>
<testcase name="top" time="0.1" classname="test"><failure message="` + "\x1b[31m" + `red">stack</failure></testcase>
<testsuite name="outer"><testsuite name="inner">
<testcase name="on bun" time="0" classname="test"><skipped type="skipped" message="bun is not installed"/></testcase>
</testsuite></testsuite></testsuites>`
)

func TestSummary(t *testing.T) {
	got, ok := reportOn(t, options{}, nil, fileTree{
		"run/stages":                             "unit 0 70\nsdk-python 1 5\nsdk-typescript 1 6\n",
		"run/skips":                              "release abc\tthe clone is shallow\n",
		"run/unit/unit.json":                     goTestJSON("fsm", "pass", goTest{"TestSlow", "pass", ""}, goTest{"TestChild", "skip", "    a_test.go:7: starting\n    a_test.go:9: runs as a child\n"}),
		"run/sdk-python/venv.xml":                pythonResults,
		"run/sdk-python/venv.failed":             "",
		"run/sdk-typescript/ts/a.test.ts.xml":    nodeResults,
		"run/sdk-typescript/ts/a.test.ts.failed": "",
		expectedSkipsFile:                        "# a comment\n\nfsm TestChild: runs as a child\nTestOther|bun is not\n",
	})
	const want = `
Slowest tests:
     61 s  fsm TestSlow

Skipped as expected:
  fsm TestChild: runs as a child

Stages:
     70 s  unit              ok
      5 s  sdk-python        FAILED
      6 s  sdk-typescript    FAILED

Skipped here (make ci runs these, and fails on a skip that scripts/expected-skips.txt does not explain):
  release abc: the clone is shallow
  ts/a.test.ts on bun: bun is not installed

Failed:
  sdk/python/tests/test_steps.py test_wrong[a] (and 1 more)
      assert 1 == 2
      $ make sdk-python ONLY='sdk/python/tests/test_steps.py test_wrong'
  sdk/python/tests/test_new.py
      E ImportError: no module
      $ make sdk-python ONLY='sdk/python/tests/test_new.py'
  ts/a.test.ts top
      [31mred
      $ make sdk-typescript ONLY='ts/a.test.ts'

Full output: run
1 passed, 3 failed, 3 skipped
`
	if diff := cmp.Diff(want, got); diff != "" || ok {
		t.Errorf("passed: %v; summary (-want +got):\n%s", ok, diff)
	}
}

func TestEveryFailureIsInTheLastLines(t *testing.T) {
	for _, n := range []int{maxDetailedFailures, maxDetailedFailures + 1, 30} {
		got, _ := reportOn(t, options{}, nil, manyFailures(n))
		lines := strings.SplitAfter(got, "\n")
		last := strings.Join(lines[max(0, len(lines)-40):], "") // make prints one more line after the summary
		if strings.Count(last, "no leader") != n || strings.Count(last, "$ make unit ONLY=") != n {
			t.Errorf("%d failures end with:\n%s", n, last)
		}
	}
}

func TestFailureMessageSelection(t *testing.T) {
	const source = "t.Logf(\"started\")\nhelper(t)\nt.Errorf(\"got %d\", n)\nuse(err.Error())\n"
	entry := func(line, text string) string { return "    a_test.go:" + line + ": " + text + "\n" }
	for _, tt := range []struct{ name, output, want string }{
		{"between logs", entry("1", "started") + entry("3", "got 41\n        want 42") + strings.Repeat(entry("1", "heartbeat"), 300), "a_test.go:3: got 41 want 42"},
		{"before a helper's log", entry("4", "logged") + entry("3", "got 41") + entry("2", "logged"), "a_test.go:3: got 41"},
		{"from a helper", entry("2", "logged") + entry("2", "no leader") + entry("1", "the masters' logs"), "a_test.go:2: no leader"},
		{"only logs", entry("1", "started") + entry("1", "gave up"), "a_test.go:1: gave up"},
		{"without an entry", "=== RUN   TestA\nprinted\n--- FAIL: TestA (0.00s)\n", "printed"},
		{"long", entry("3", strings.Repeat("é", 1000)), "a_test.go:3: " + strings.Repeat("é", maxMessageLength-13) + "…"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			run := unitFails(goTest{"TestA/sub", "fail", tt.output}, goTest{"TestA", "fail", ""})
			run["rpc/a_test.go"] = source
			if got, _ := reportOn(t, options{}, nil, run); !strings.Contains(got, "  rpc TestA/sub\n      "+tt.want+"\n      $ make unit ONLY='rpc TestA'\n") {
				t.Errorf("want %q in:\n%s", tt.want, got)
			}
		})
	}
}

func TestOnlyStrictFailsOnASkip(t *testing.T) {
	for _, tt := range []struct {
		expected     string
		strict, want bool
	}{{"", false, true}, {"", true, false}, {"rpc TestChild:", true, true}} {
		run := fileTree{"run/stages": "unit 0 1\n", "run/unit/unit.json": goTestJSON("rpc", "pass", goTest{"TestChild", "skip", ""}), expectedSkipsFile: tt.expected}
		if got, ok := reportOn(t, options{strict: tt.strict}, nil, run); ok != tt.want {
			t.Errorf("%+v: the summary is:\n%s", tt, got)
		}
	}
}
