package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const modulePrefix = "github.com/taskraft/taskraft/"

// buildErrorPrefix starts the message of a package with a build error.
const buildErrorPrefix = "does not compile: "

// raceReportTitle is the first line of a report of the race detector.
const raceReportTitle = "WARNING: DATA RACE"

// goEvent is one line of go test -json.
type goEvent struct {
	Action, Package, Test, Output string
	ImportPath, FailedBuild       string
	Elapsed                       float64
}

// goPackage is the parser's state for a package whose tests have not finished yet.
type goPackage struct {
	path          string
	output        map[string][]byte // keyed by test name; "" holds the output outside tests
	running       map[string]bool   // false while a parallel test waits for its turn
	hasFailedTest bool
	// raceReport is the package's output from the start of its latest data race report. go test
	// attributes a report to the test that printed last, which may not be a test that fails for it.
	raceReport []byte
}

// readGoTests reads the events of one go test -json, which may have been killed at any point.
func readGoTests(_ string, data []byte) (tests []testResult) {
	packages, builds := map[string]*goPackage{}, map[string]string{}
	for line := range bytes.Lines(data) {
		var e goEvent
		if json.Unmarshal(line, &e) != nil {
			continue
		}
		if e.Package == "" {
			builds[e.ImportPath] += e.Output
			continue
		}
		p := packages[e.Package]
		if p == nil {
			p = &goPackage{path: strings.TrimPrefix(e.Package, modulePrefix), output: map[string][]byte{}, running: map[string]bool{}}
			packages[e.Package] = p
		}
		switch e.Action {
		case "output":
			p.output[e.Test] = append(p.output[e.Test], e.Output...)
			p.recordRaceReport(e.Output)
		case "run", "cont", "pause":
			p.running[e.Test] = e.Action != "pause"
		case "pass", "fail", "skip":
			if e.Test != "" {
				tests = append(tests, p.finishTest(e))
				continue
			}
			if e.Action == "fail" {
				p.attachTeardownOutput(tests)
				tests = append(tests, p.packageFailure(builds[e.FailedBuild])...)
			}
			delete(packages, e.Package)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(packages)) {
		if p := packages[name]; len(p.running) > 0 {
			tests = append(tests, p.packageFailure("")...)
		}
	}
	return tests
}

func (p *goPackage) recordRaceReport(output string) {
	if strings.Contains(output, raceReportTitle) {
		p.raceReport = []byte(output)
	} else if p.raceReport != nil {
		p.raceReport = append(p.raceReport, output...)
	}
}

func (p *goPackage) finishTest(e goEvent) testResult {
	top, _, _ := strings.Cut(e.Test, "/")
	t := testResult{id: p.path + " " + top, name: p.path + " " + e.Test, seconds: e.Elapsed}
	output := string(p.output[e.Test])
	switch e.Action {
	case "fail":
		t.outcome = failed
		t.text = goFailureMessage(p.path, output)
		t.output = output
		if strings.Contains(output, "race detected during") && !strings.Contains(output, raceReportTitle) {
			t.output = string(p.raceReport) + output
		}
		p.hasFailedTest = true
		t.rerunScope = t.id
		if checksLeaks(p.path) {
			t.rerunScope = p.path
		}
		if found := goShuffle.FindSubmatch(p.output[""]); found != nil {
			t.shuffleSeed = string(found[1])
		}
	case "skip":
		t.outcome, t.text = skipped, "no reason given"
		if logged := goLogEntry.FindAllStringSubmatch(output, -1); logged != nil {
			t.text = oneLine(logged[len(logged)-1][3])
		}
	}
	delete(p.output, e.Test)
	delete(p.running, e.Test)
	return t
}

// checksLeaks reports whether a package checks for leaked goroutines after its tests. That check
// runs only if all tests have passed, so a flaky test could hide another test's leak.
func checksLeaks(dir string) bool {
	files, _ := filepath.Glob(filepath.Join(dir, "*_test.go")) // the pattern is valid
	return slices.ContainsFunc(files, func(file string) bool {
		text, _ := os.ReadFile(file)
		return bytes.Contains(text, []byte("goleak.VerifyTestMain("))
	})
}

// attachTeardownOutput appends the output that TestMain printed after its tests to the messages of
// the package's failed tests. The exit status does not show whether TestMain has failed too, so
// those tests are rerun with the whole package.
func (p *goPackage) attachTeardownOutput(tests []testResult) {
	_, after, _ := strings.Cut("\n"+string(p.output[""]), "\nFAIL\n")
	after = lastLines(goStatusLine.ReplaceAllString(after, ""))
	if after == "" {
		return
	}
	for i := range tests {
		if t := &tests[i]; t.outcome == failed && t.text != "" && strings.HasPrefix(t.id, p.path+" ") {
			t.rerunScope, t.text = p.path, t.text+"; after the tests: "+after
		}
	}
}

// packageFailure returns the failure of the package itself, or nil if its failed tests explain why
// it failed.
func (p *goPackage) packageFailure(buildOutput string) []testResult {
	t := testResult{id: p.path, name: p.path, outsideTest: true, outcome: failed}
	var running []string
	for _, name := range slices.Sorted(maps.Keys(p.output)) {
		t.output += string(p.output[name])
		if p.running[name] && !strings.Contains(name, "/") {
			running = append(running, name)
		}
	}
	switch {
	case buildOutput != "":
		t.text = buildErrorPrefix + buildOutput
	case len(running) > 0:
		t.name = p.path + " " + strings.Join(running, ", ")
		t.text = "did not finish"
		t.unfinished = true
		// log.Fatal and os.Exit leave no other trace. After a panic, the last lines are only its stacks.
		if last := lastLines(goStatusLine.ReplaceAllString(string(p.output[running[0]]), "")); last != "" && findFinalEvidence(t.output) == "" {
			t.text += "; its last output: " + last
		}
	case len(p.running) > 0:
		t.text = "did not finish"
	case !p.hasFailedTest || findFinalEvidence(t.output) != "":
		t.text = lastLines(goStatusLine.ReplaceAllString(t.output, ""))
	default:
		return nil
	}
	return []testResult{t}
}

var (
	// goLogEntry matches the output of one call of t.Log, t.Error or t.Skip: file, line, and text.
	goLogEntry   = regexp.MustCompile(`(?m)^ {4}(\S+\.go):(\d+): (.*(?:\n {8}.*)*)`)
	goStatusLine = regexp.MustCompile(`(?m)^(PASS|FAIL|exit status \d+|-test\.shuffle|=== |\s*--- )\b.*$`)
	goShuffle    = regexp.MustCompile(`(?m)^-test\.shuffle (-?\d+)$`)
	logCall      = regexp.MustCompile(`\.Logf?\(`)
	failCall     = regexp.MustCompile(`\.(Error|Fatal)f?\(([^)]|$)|\bmust\(`)
)

// goFailureMessage finds the reason for a failure in a test's output. The output does not
// distinguish t.Log from t.Error, so the function inspects the source line of each entry. An entry
// that comes from a helper could be either, and the last such entry is the likeliest reason.
func goFailureMessage(dir, output string) string {
	var fromHelper, logged string
	sources := map[string][]string{}
	for _, entry := range goLogEntry.FindAllStringSubmatch(output, -1) {
		file := entry[1]
		if _, read := sources[file]; !read {
			text, _ := os.ReadFile(filepath.Join(dir, file)) // a helper's file may be in another package
			sources[file] = strings.Split(string(text), "\n")
		}
		var code string
		if n, _ := strconv.Atoi(entry[2]); 0 < n && n <= len(sources[file]) {
			code = sources[file][n-1]
		}
		switch {
		case logCall.MatchString(code):
			logged = entry[0]
		case failCall.MatchString(code):
			return entry[0]
		default:
			fromHelper = entry[0]
		}
	}
	return cmp.Or(fromHelper, lastLines(goStatusLine.ReplaceAllString(goLogEntry.ReplaceAllString(output, ""), "")), logged)
}
