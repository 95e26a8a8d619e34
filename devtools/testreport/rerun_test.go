package main

import (
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
)

var (
	timeoutFailure   = failsWith("TestA", "no leader after 5 s")
	invariantFailure = failsWith("TestA", invariant.Violation("S1", "task %d", 7).Error())
	passingRun       = unitPasses(goTest{"TestA", "pass", ""})

	shuffled       = goTest{"", "", "-test.shuffle 17\n"}
	brokenTeardown = goTest{"", "", "FAIL\nteardown broke\nFAIL\trpc\t1s\n"}
)

func mergeFiles(run, more fileTree) fileTree {
	run = maps.Clone(run)
	maps.Copy(run, more)
	return run
}

func stageFails(name string, status int, log string) fileTree {
	return fileTree{"run/stages": fmt.Sprintln(name, status, 9), "run/" + name + "/output.log": log}
}

func TestGate(t *testing.T) {
	const (
		flakyA  = "in a rerun):\n  rpc TestA\n      a_test.go:3: no leader after 5 s\n"
		failedA = "Failed:\n  rpc TestA\n      a_test.go:3: no leader after 5 s\n"
		race    = "WARNING: DATA RACE\nWrite at 0x1 by goroutine 8:\n  rpc.serve()\n"
	)
	unfinished := fileTree{knownFailuresFile: "rpc TestA: is unfinished\nrpc TestB/x: is unfinished\n"}
	for _, tt := range []struct {
		name   string
		run    fileTree
		reruns []fileTree
		ok     bool
		want   string
	}{
		{"passes in the first rerun", unitFails(timeoutFailure), []fileTree{passingRun}, true, flakyA},
		{"passes in the second rerun", unitFails(timeoutFailure), []fileTree{unitFails(failsWith("TestA", "other")), passingRun}, true, flakyA},
		{"fails three times", unitFails(timeoutFailure), []fileTree{unitFails(timeoutFailure), unitFails(timeoutFailure)}, false, failedA},
		{"is skipped or missing in its reruns", unitFails(timeoutFailure), []fileTree{unitPasses(goTest{"TestA", "skip", ""}), unitPasses()}, false, failedA},
		{"races in its rerun", unitFails(timeoutFailure), []fileTree{unitFails(goTest{"TestA", "fail", race})}, false, "in its rerun: WARNING: DATA RACE"},
		{"passes only alone", unitFails(shuffled, timeoutFailure), []fileTree{passingRun}, true, flakyA + "      $ make unit ONLY='rpc' TESTARGS='-shuffle=17'\n"},
		{"beside a failed teardown", unitFails(timeoutFailure, brokenTeardown), []fileTree{unitFails(goTest{"", "", "PASS\nteardown broke\n"})}, false, "in its rerun: teardown broke"},
		{"beside output of the teardown", unitFails(timeoutFailure, brokenTeardown), []fileTree{passingRun}, true, "after 5 s; after the tests: teardown broke\n"},
		{"says why it is not rerun", unitFails(invariantFailure), nil, false, "is final, and gets no rerun"},
		{"exits in a test", unitFails(goTest{"TestA", "", "=== RUN   TestA\nno disk\n"}), nil, false, "did not finish; its last output: no disk\n"},
		{"too many for flakes", manyFailures(maxRerunFailures + 1), nil, false, "0 passed, 11 failed"},

		{"data race", unitFails(goTest{"TestA", "fail", race}), nil, false, "WARNING: DATA RACE Write at 0x1 by goroutine 8: rpc.serve()"},
		{"data race in another subtest", unitFails(failsWith("TestA/x", "late"), goTest{"TestA/y", "fail", race}), nil, false, "rpc TestA/y (and 1 more)"},
		{"data race reported under a test that passes", unitFails(goTest{"TestB", "pass", race}, failsWith("TestA", "race detected during execution of test")), nil, false, "rpc TestA\n      WARNING: DATA RACE Write at 0x1 by goroutine 8: rpc.serve()"},
		{"data race outside the tests", unitFails(timeoutFailure, goTest{"", "", race}), []fileTree{passingRun}, false, "Failed:\n  rpc\n"},
		{"panic in a master's log", unitFails(failsWith("TestA", "logs:\n        panic: nil map")), nil, false, "panic: nil map"},
		{"panic that no test notices", mergeFiles(passingRun, fileTree{"run/crashes.log": "panic: nil map\n\ngoroutine 1"}), nil, false, "crashed\n      panic: nil map"},
		{"a part left out", mergeFiles(passingRun, fileTree{"run/not-run": "linters: make ci\n"}), nil, true, "Left out:\n  linters: make ci\n"},
		{"stacks after SIGQUIT", mergeFiles(passingRun, fileTree{"run/crashes.log": "SIGQUIT: quit\n"}), nil, true, "1 passed, 0 failed"},
		{"invariant", unitFails(invariantFailure), nil, false, "a_test.go:3: VIOLATION S1: task 7"},
		{"resembles an invariant", unitFails(failsWith("TestA", "upload to S3: timeout")), []fileTree{passingRun}, true, "timeout"},
		{"unknown task", unitFails(failsWith("TestA", "wait for task 7: no such task")), nil, false, "no such task"},
		{"frozen data", unitFails(failsWith("TestFrozenDirectories/v1", "does not open")), nil, false, "does not open"},
		{"state machine", mergeFiles(unitFails(), fileTree{"run/unit/unit.json": goTestJSON("fsm", "fail", timeoutFailure)}), nil, false, "Failed:\n  fsm TestA"},

		{"a flaky test beside one that never ends", unitFails(timeoutFailure, goTest{"TestB", "", "panic: test timed out\n"}), []fileTree{passingRun}, false, "rpc TestB\n      did not finish: panic: test timed out"},
		{"a flaky test beside a process without results", mergeFiles(unitFails(timeoutFailure), fileTree{"run/unit/bench.failed": "", "run/unit/output.log": "go: bad flag\n"}), []fileTree{passingRun}, false, "bench\n      go: bad flag"},
		{"a flaky test beside another exit status", mergeFiles(unitFails(timeoutFailure), fileTree{"run/stages": "unit 2 9\n"}), []fileTree{passingRun}, false, "Failed:\n  unit\n"},
		{"a flaky test beside a failed build", mergeFiles(unitFails(timeoutFailure), fileTree{"run/stages": "unit 1 9\ntest 2 20\n", "run/test/output.log": "a.go:1: undefined: x\nmake[2]: *** [test-build] Error 1\n1\n2\n3\n"}), []fileTree{passingRun}, false, "undefined: x"},
		{"TestMain fails", unitFails(goTest{"TestA", "pass", ""}, goTest{"", "", "PASS\ngoroutines are left\nFAIL\trpc\t1s\n"}), nil, false, "rpc\n      goroutines are left\n"},
		{"does not compile", mergeFiles(unitFails(), fileTree{"run/unit/unit.json": `{"ImportPath":"p","Action":"build-output","Output":"undefined: x"}` + "\n" + `{"Action":"fail","Package":"p","FailedBuild":"p"}`}), nil, false, "does not compile: undefined: x"},
		{"incomplete results", mergeFiles(stageFails("sdk-python", 1, ""), fileTree{"run/sdk-python/venv.xml": "<testsuites><test"}), nil, false, "results are incomplete"},
		{"a Node file exits early", mergeFiles(stageFails("sdk-typescript", 0, ""), fileTree{"run/sdk-typescript/a.test.ts.xml": `<testsuites><testcase name="/x/a.test.js" classname="test"/></testsuites>`}), nil, false, "exited early"},
		{"stopped", fileTree{"run/e2e/output.log": "", "run/e2e/e2e.json": goTestJSON("e2e", "", goTest{"TestStuck", "", ""}) + `{"Action":"ou`}, nil, false, "e2e TestStuck\n      did not finish"},

		{"chaos without an effect", stageFails("chaos", 1, "checker: VIOLATION vacuity: 3 faults\nchaos: FAILED c1: no effect\n"), []fileTree{stageFails("chaos", 0, "")}, true, "chaos\n      chaos: FAILED c1: no effect"},
		{"chaos with a violation", stageFails("chaos", 1, "checker: VIOLATION vacuity: 3\nchecker: VIOLATION model: entry 9\nchaos: FAILED c1: no effect\n"), nil, false, "entry 9"},
		{"chaos hangs", stageFails("chaos", statusHung, "chaos: hung\n"), nil, false, "chaos: hung"},
		{"seed", stageFails("seeds-fsm", 1, "sim: FAILED seed 17: wrong\nsim:   again: simulate -seed 17\nexit status 1\n"), nil, false, "sim: FAILED seed 17: wrong\n      $ simulate -seed 17\n"},
		{"API break", stageFails("lint", 1, "lint: FAILED api-go 3 s\n    Submit: removed\nlint: passed api-python\n"), nil, false, "api-go 3 s Submit: removed\n"},

		{"known", mergeFiles(unitFails(timeoutFailure), unfinished), nil, true, "rpc TestA\n      is unfinished: a_test.go:3: no leader"},
		{"known subtest", mergeFiles(unitFails(failsWith("TestB/x", "wrong"), goTest{"TestB", "fail", ""}), unfinished), nil, true, "is unfinished"},
		{"known subtest beside another", mergeFiles(unitFails(failsWith("TestB/x", "wrong"), failsWith("TestB/y", "wrong")), unfinished), []fileTree{unitFails(timeoutFailure), unitFails(timeoutFailure)}, false, "Failed:"},
		{"known, with a data race", mergeFiles(unitFails(goTest{"TestA", "fail", race}), unfinished), nil, false, "Failed:"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got, ok := reportOn(t, options{gate: true}, tt.reruns, tt.run); ok != tt.ok || !strings.Contains(got, tt.want) {
				t.Errorf("passed: %v, want %v with %q; the summary is:\n%s", ok, tt.ok, tt.want, got)
			}
		})
	}
}

func TestFlakyAndKnownFailuresBlockWithoutGate(t *testing.T) {
	run := mergeFiles(unitFails(timeoutFailure, failsWith("TestB", "wrong")), fileTree{knownFailuresFile: "rpc TestB: is unfinished\n"})
	if got, ok := reportOn(t, options{}, nil, run); ok || !strings.Contains(got, "0 passed, 2 failed") {
		t.Errorf("the summary is:\n%s", got)
	}
}

func TestNoRerunAfterTheDeadline(t *testing.T) {
	if got, ok := reportOn(t, options{gate: true, deadline: time.Now()}, nil, unitFails(timeoutFailure)); ok {
		t.Errorf("the summary is:\n%s", got)
	}
}

func TestBadListsAndEmptyRuns(t *testing.T) {
	var long strings.Builder
	for i := range maxKnownFailures + 1 {
		fmt.Fprintf(&long, "rpc Test%d: is unfinished\n", i)
	}
	for want, run := range map[string]fileTree{
		"skips.txt:2: ":                    mergeFiles(passingRun, fileTree{expectedSkipsFile: "\n("}),
		"failures.txt:1: want the test's":  mergeFiles(passingRun, fileTree{knownFailuresFile: "rpc TestA"}),
		"failures.txt:21: more than 20 kn": mergeFiles(passingRun, fileTree{knownFailuresFile: long.String()}),
		"no stage has run":                 {"run/skips": ""},
	} {
		run.chdirInto(t)
		if ok, err := report(io.Discard, options{dir: "run"}, nil); ok || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("passed: %v, error %v, want %q", ok, err, want)
		}
	}
}

func TestOnlyFlagMustSelectATest(t *testing.T) {
	passingRun.chdirInto(t)
	for only, want := range map[string]bool{"rpc": true, "rpc TestA": true, "rpc TestTypo": false} {
		if ok, err := report(io.Discard, options{dir: "run", only: only}, nil); ok != want || (err == nil) != want {
			t.Errorf("%s: passed: %v, error %v", only, ok, err)
		}
	}
}

func TestTeardownWidensTheRerun(t *testing.T) {
	for want, teardown := range map[string]goTest{"rpc": brokenTeardown, "rpc TestA": {"", "", "starting\nFAIL\nexit status 1\nFAIL\trpc\t1s\n"}} {
		unitFails(timeoutFailure, teardown).chdirInto(t)
		if r, err := readRun("run"); err != nil || len(r.failures) != 1 || r.failures[0].rerunScope != want {
			t.Errorf("error %v, failures %+v, want one with the scope %q", err, r.failures, want)
		}
	}
}

func TestScopeOfARerun(t *testing.T) {
	pytest := func(cases string) fileTree {
		return mergeFiles(stageFails("sdk-python", 1, ""), fileTree{"run/sdk-python/venv.xml": "<testsuite>" + cases + "</testsuite>"})
	}
	for want, run := range map[string]fileTree{
		"rpc TestA":                 unitFails(failsWith("TestA/x", "late")),
		"rpc":                       mergeFiles(unitFails(timeoutFailure), fileTree{"rpc/main_test.go": "goleak.VerifyTest" + "Main(m)"}),
		"t/test_a.py TestC::test_m": pytest(`<testcase classname="t.test_a.TestC" name="test_m[1]"><failure message="late"/></testcase>`),
		"": pytest(`<testcase classname="t.test_a" name="test_m"><failure message="late"/></testcase>
			<testcase classname="t.test_a" name="test_m"><error message="failed on teardown with X"/></testcase>`),
	} {
		run.chdirInto(t)
		if r, err := readRun("run"); err != nil || len(r.failures) != 1 || r.failures[0].rerunScope != want {
			t.Errorf("error %v, failures %+v, want one with the scope %q", err, r.failures, want)
		}
	}
}
