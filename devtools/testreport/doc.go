// Command testreport concludes a test run: it reruns the failures that may be flaky, prints the
// summary, and decides the exit status.
//
//	go run ./devtools/testreport [-gate] [-tenth N] [-strict] [-only ID] [-limit DURATION] DIR
//
// It runs in the repository's root. scripts/stage.sh fills DIR with these files:
//
//	stages           a line "NAME STATUS SECONDS" for each stage that has finished
//	skips            a line "NAME<tab>REASON" for each check that a script skipped
//	crashes.log      the panics of all taskraft processes
//	STAGE/output.log the stage's output
//	STAGE/**.json    the events of one go test -json (gotest.go)
//	STAGE/**.xml     the JUnit results of one pytest or Node process (junit.go)
//	STAGE/**.failed  marks the .json or .xml file of a process that failed
//	rerun-N/         the same layout for each rerun
//
// A test's id is the path of its Go package or its file, a space, and the name of its top-level
// function. Node's tests share their masters within a file, so their id is only the path. `make
// STAGE ONLY=ID` runs one test, and the lists in scripts/ name tests by their ids.
//
// With -gate, a failed test that passes when it runs alone is reported as flaky, and a test on the
// list of known failures is reported as known. Neither fails the run. final.go defines the failures
// that always fail the run. With -strict, a skip also fails the run unless the list of expected
// skips covers it.
//
// A rerun covers a Go test with the same subtests, a pytest function with all its parameters, a
// TypeScript file, or the whole of chaos or rollout. It is wider where one test alone could hide a
// fault: the Go package if that checks for leaked goroutines or its TestMain printed something after
// the tests, and the stage if a pytest fixture failed in its teardown.
//
// Final failures are recognized as follows:
//
//   - A data race by the race detector's report.
//   - A panic by the test's output. The binary under test also copies its panics to a file, so a
//     panic counts even if the cluster survives it and the test passes.
//   - A broken invariant by the mark VIOLATION, or in any other check by the masters' error for an
//     unknown task id.
//   - A verdict by its source: the packages fsm and verify/{sim,model,checker,equivalence}, the stage
//     seeds, and a violation in chaos. A chaos run that was too slow to prove anything has no
//     verdict, and is rerun.
//   - Frozen data that does not open by the names of those tests.
//   - An API break, a linter's finding, a build error or a hang as a failure outside any test, or as
//     a test that did not finish.
//
// With -rates, DIR has one such directory for each run of scripts/flakes.sh, and the command prints
// how often each test has failed.
package main
