package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

type options struct {
	dir, only    string
	gate, strict bool
	tenth        int
	deadline     time.Time // no rerun continues beyond this time
}

func main() {
	var o options
	flag.BoolVar(&o.gate, "gate", false, "rerun failures, and accept flaky tests and known failures")
	flag.IntVar(&o.tenth, "tenth", 0, "the tenth of the slow tests that the run took, for the summary")
	flag.BoolVar(&o.strict, "strict", false, "fail on an unexpected skip")
	flag.StringVar(&o.only, "only", "", "fail if no test with this id has run")
	limit := flag.Duration("limit", time.Hour, "time limit of all reruns together")
	repeated := flag.Bool("rates", false, "print the failure rates of the repeated runs in DIR")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: testreport [-gate] [-tenth N] [-strict] [-only ID] [-limit DURATION] DIR, or testreport -rates DIR")
		os.Exit(2)
	}
	o.dir, o.deadline = flag.Arg(0), time.Now().Add(*limit)
	if *repeated {
		exit(reportRates(os.Stdout, o.dir, os.Getenv("TESTARGS")))
	} else {
		exit(report(os.Stdout, o, runAlone))
	}
}

func exit(ok bool, err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

// report evaluates the run, writes its summary to w and to summary.txt in its directory, and
// reports whether the run has passed.
func report(w io.Writer, o options, rerun rerunner) (ok bool, err error) {
	expected, err := readExpectedSkips(expectedSkipsFile)
	if err != nil {
		return false, err
	}
	known, err := readKnownFailures(knownFailuresFile)
	if err != nil {
		return false, err
	}
	r, err := readRun(o.dir)
	if err != nil {
		return false, err
	}
	if o.only != "" && len(r.failures) == 0 && !slices.ContainsFunc(r.tests, func(t testResult) bool { return strings.HasPrefix(t.name, o.only) }) {
		return false, fmt.Errorf("ONLY='%s' selects no test of this stage", o.only)
	}
	var rerunErr error
	if o.gate {
		rerunErr = classifyFailures(r.failures, known, o, rerun)
	}
	text, ok := summarize(r, expected, o)
	_, err = io.WriteString(w, text)
	return ok, errors.Join(rerunErr, err, os.WriteFile(filepath.Join(o.dir, "summary.txt"), []byte(text), 0o600))
}
