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
// With -rates, DIR has one such directory for each run of scripts/flakes.sh, and the command prints
// how often each test has failed.
package main
