package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

type outcome int

const (
	passed outcome = iota
	failed
	skipped
)

// testResult is the result of one test or subtest.
type testResult struct {
	// id names the top-level test, which can run alone. For a failure outside any test, such as a
	// build error, it names the package or the file if that is known.
	id          string
	outsideTest bool
	// unfinished is set if the process stopped while tests were running. The result is then a
	// failure outside any test, and its name lists those tests.
	unfinished bool
	// rerunScope is the value of ONLY for a rerun. It is wider than id if running only the test
	// would omit a check.
	rerunScope  string
	name        string // the id, and the subtest or parameters
	outcome     outcome
	text        string // the reason for a skip, or the message of a failure
	output      string // the output of a failed test, for findFinalEvidence
	shuffleSeed string // for a failed Go test, the -shuffle seed of its package, if the order was random
	seconds     float64
}

// The exit statuses of stages that did not finish on their own. statusHung is the exit status of
// the timeout command in scripts/stage.sh.
const (
	statusStopped = -1
	statusHung    = 124
)

type stage struct {
	name            string
	status, seconds int
}

// runResults is the content of a results directory.
type runResults struct {
	stages   []stage
	tests    []testResult
	failures []*failure
	notRun   []string // the checks that the run omitted, each with the command that runs it
}

func readRun(dir string) (r runResults, err error) {
	if r.stages, err = readStages(dir); err != nil {
		return r, err
	}
	for _, s := range r.stages {
		tests, err := readTests(filepath.Join(dir, s.name))
		if err != nil {
			return r, err
		}
		log, err := readOptional(filepath.Join(dir, s.name, "output.log"))
		if err != nil {
			return r, err
		}
		r.tests, r.failures = append(r.tests, tests...), append(r.failures, collectFailures(s, tests, log)...)
	}
	skips, err := readOptional(filepath.Join(dir, "skips"))
	if err != nil {
		return r, err
	}
	for _, line := range listEntries(skips) {
		name, reason, _ := strings.Cut(line, "\t")
		r.tests = append(r.tests, testResult{name: name, outcome: skipped, text: reason})
	}
	notRun, err := readOptional(filepath.Join(dir, "not-run"))
	if err != nil {
		return r, err
	}
	for _, line := range listEntries(notRun) {
		r.notRun = append(r.notRun, line)
	}
	crashes, err := readOptional(filepath.Join(dir, "crashes.log"))
	if evidence := findFinalEvidence(crashes); evidence != "" {
		r.failures = append(r.failures, &failure{name: "a taskraft process crashed", message: evidence, command: "cat " + filepath.Join(dir, "crashes.log")})
	}
	return r, err
}

// readStages returns the stages in the order in which they finished, followed by the stages that
// never finished.
func readStages(dir string) (stages []stage, err error) {
	ended, err := readOptional(filepath.Join(dir, "stages"))
	if err != nil {
		return nil, err
	}
	for _, line := range listEntries(ended) {
		var s stage
		if _, err := fmt.Sscan(line, &s.name, &s.status, &s.seconds); err != nil {
			return nil, fmt.Errorf("read stage %q: %w", line, err)
		}
		stages = append(stages, s)
	}
	logs, err := fs.Glob(os.DirFS(dir), "*/output.log")
	for _, log := range logs {
		if name := filepath.Dir(log); !slices.ContainsFunc(stages, func(s stage) bool { return s.name == name }) {
			stages = append(stages, stage{name: name, status: statusStopped})
		}
	}
	if err == nil && len(stages) == 0 {
		err = fmt.Errorf("no stage has run in %s", dir)
	}
	return stages, err
}

// readTests reads the results of every test process of one stage. A process that failed without a
// failed test counts as a separate failure, so that a flaky test elsewhere cannot hide it.
func readTests(dir string) (tests []testResult, err error) {
	explained := map[string]bool{}
	var failedSuites []string
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, err error) error {
		extension := filepath.Ext(path)
		suite := strings.TrimSuffix(path, extension)
		if extension == ".failed" {
			failedSuites = append(failedSuites, suite)
		}
		read, ok := map[string]func(suite string, data []byte) []testResult{".json": readGoTests, ".xml": readJUnit}[extension]
		if err != nil || !ok {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		found := read(suite, data)
		tests = append(tests, found...)
		explained[suite] = slices.ContainsFunc(found, func(t testResult) bool { return t.outcome == failed })
		return err
	})
	for _, suite := range failedSuites {
		if !explained[suite] {
			tests = append(tests, testResult{name: suite, outsideTest: true, outcome: failed})
		}
	}
	return tests, err
}

// readOptional returns the content of a file, or "" if the file does not exist.
func readOptional(path string) (string, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}
