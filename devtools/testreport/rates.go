package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// conditions are the two kinds of runs that scripts/flakes.sh makes, and the prefixes of their directories.
var conditions = [...]string{"idle", "loaded"}

// maxMessages is how many different messages are printed for one test.
const maxMessages = 3

// failureRate counts the executions and failures of one test under each condition. A skip does not
// count as an execution.
type failureRate struct {
	name         string
	firstFailure *failure
	failed, ran  [len(conditions)]int
	messages     []string
	firstLogDir  string // the directory with the output of the first failure
}

func (r *failureRate) failures() int { return r.failed[0] + r.failed[1] }

// rateTable holds the failure rates of all tests in a series of runs, and of the runs as a whole.
type rateTable struct {
	byName map[string]*failureRate
	runs   failureRate
}

// reportRates prints how often each test has failed in the runs under dir, and reports whether all
// runs passed. testArgs is the TESTARGS of the runs. The printed commands include it, because a
// failure may depend on it.
func reportRates(w io.Writer, dir, testArgs string) (ok bool, err error) {
	all := rateTable{byName: map[string]*failureRate{}}
	for c, condition := range conditions {
		names, _ := fs.Glob(os.DirFS(dir), condition+"-*") // the pattern is valid
		for _, name := range names {
			if err := all.addRun(c, filepath.Join(dir, name)); err != nil {
				return false, err
			}
		}
	}
	if all.runs.ran == [len(conditions)]int{} {
		return false, errors.New("no run has finished")
	}
	text := all.summary(testArgs)
	_, err = io.WriteString(w, text)
	return all.runs.failures() == 0, errors.Join(err, os.WriteFile(filepath.Join(dir, "summary.txt"), []byte(text), 0o600))
}

func (rt *rateTable) rateFor(name string) *failureRate {
	if rt.byName[name] == nil {
		rt.byName[name] = &failureRate{name: name}
	}
	return rt.byName[name]
}

// addRun counts the run in dir. A test may have several executions in one run, as with go test
// -count.
func (rt *rateTable) addRun(condition int, dir string) error {
	r, err := readRun(dir)
	if err != nil {
		return err
	}
	rt.runs.ran[condition]++
	if len(r.failures) > 0 {
		rt.runs.failed[condition]++
	}
	messages := map[string][]string{}
	for _, t := range r.tests {
		if (t.outsideTest && !t.unfinished) || t.outcome == skipped {
			continue
		}
		rt.rateFor(t.name).ran[condition]++
		if t.outcome == failed {
			messages[t.name] = append(messages[t.name], cmp.Or(findFinalEvidence(t.output), t.text))
		}
	}
	// A setup that fails with a message may pass in the next run. A build error will not.
	setupFailed := false
	for _, t := range r.tests {
		if t.outsideTest && strings.HasPrefix(t.text, buildErrorPrefix) {
			return fmt.Errorf("%s %s", t.name, shorten(t.text))
		}
		setupFailed = setupFailed || (t.outsideTest && t.text != "")
	}
	if len(rt.byName) == 0 && !setupFailed && hasTestFramework(dir) {
		return fmt.Errorf("no test was executed: all were skipped, none was selected, or they could not start; see %s", filepath.Join(dir, r.stages[0].name, "output.log"))
	}
	for i, f := range r.failures {
		if f.name == f.stage && i > 0 && r.failures[i-1].stage == f.stage && len(r.failures[i-1].failedSubtests) == 0 {
			continue // the stage's failure only repeats that a package hung or a process failed
		}
		if len(f.failedSubtests) == 0 { // a stage, a package or a process
			rt.rateFor(f.name).recordFailure(condition, f, f.message, dir)
		}
		for _, name := range f.failedSubtests {
			for _, message := range messages[name] {
				rt.rateFor(name).recordFailure(condition, f, message, dir)
			}
			delete(messages, name)
		}
	}
	return nil
}

func hasTestFramework(dir string) bool {
	events, _ := fs.Glob(os.DirFS(dir), "*/*.json") // the patterns are valid
	junit, _ := fs.Glob(os.DirFS(dir), "*/*.xml")
	return len(events)+len(junit) > 0
}

// raceAddress matches the part of a data race report that differs between occurrences of the same
// race.
var raceAddress = regexp.MustCompile(` at 0x[0-9a-f]+ by goroutine \d+`)

func (r *failureRate) recordFailure(condition int, f *failure, message, dir string) {
	r.failed[condition]++
	r.firstFailure = cmp.Or(r.firstFailure, f)
	r.firstLogDir = cmp.Or(r.firstLogDir, filepath.Join(dir, f.stage))
	message = shorten(raceAddress.ReplaceAllString(message, ""))
	if len(r.messages) < maxMessages && !slices.Contains(r.messages, message) {
		r.messages = append(r.messages, message)
	}
}

// summary lists the tests that have failed, the most frequent first.
func (rt *rateTable) summary(testArgs string) string {
	var lines []string
	tests := 0
	for _, r := range slices.SortedFunc(maps.Values(rt.byName), func(x, y *failureRate) int {
		return cmp.Or(cmp.Compare(y.failures(), x.failures()), cmp.Compare(x.name, y.name))
	}) {
		if r.ran == [len(conditions)]int{} { // not a test, so it could have failed once in each run
			r.ran = rt.runs.ran
		} else {
			tests++
		}
		if r.failures() > 0 {
			head := oneLine(r.name) + ": " + r.formatFractions()
			command := r.firstFailure.command
			if strings.HasPrefix(command, "make ") {
				command += testArgsSuffix(testArgs)
			}
			if same := r.firstFailure.sameOrderCommand(testArgs); same != "" {
				command += "\n      $ " + same
			}
			lines = append(lines, strings.Join(slices.Concat([]string{head}, r.messages, []string{"output: " + r.firstLogDir, "$ " + command}), "\n      "))
		}
	}
	var b strings.Builder
	writeSection(&b, "Failure rates", lines)
	fmt.Fprintf(&b, "\nDifferent tests: %d. Failed runs: %s\n", tests, rt.runs.formatFractions())
	return b.String()
}

// formatFractions returns a text like "idle 0 of 5 (0 %), loaded 2 of 5 (40 %)".
func (r *failureRate) formatFractions() string {
	var parts []string
	for c, condition := range conditions {
		if r.ran[c] > 0 {
			parts = append(parts, fmt.Sprintf("%s %d of %d (%.3g %%)", condition, r.failed[c], r.ran[c], 100*float64(r.failed[c])/float64(r.ran[c])))
		}
	}
	return strings.Join(parts, ", ")
}
