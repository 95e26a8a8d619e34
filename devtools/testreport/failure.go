package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// failure is one failed test with all its subtests, or a failure of a stage outside its tests.
type failure struct {
	stage, id      string // an empty id means a failure outside any test
	rerunScope     string // the value of ONLY for the rerun
	name           string
	message        string
	command        string   // the command that reproduces the failure
	shuffleSeed    string   // see testResult.shuffleSeed
	failedSubtests []string // the names of the failed subtests, or of the test itself
	canRerun       bool     // the failure may be flaky; see final.go
	isFinal        bool     // -gate is set, and the failure does not qualify for a rerun
	verdict        verdict
}

// verdict classifies a failure. Only verdictBlocking fails the run.
type verdict int

const (
	verdictBlocking verdict = iota
	verdictFlaky
	verdictKnown
)

// collectFailures returns the failures of one stage, whose output is log.
func collectFailures(s stage, tests []testResult, log string) (failures []*failure) {
	byID := map[string]*failure{}
	for _, t := range tests {
		if t.outcome != failed {
			continue
		}
		evidence := findFinalEvidence(t.output)
		if t.outsideTest {
			message := cmp.Or(t.text, stageMessage(log))
			if !strings.Contains(message, evidence) {
				message += ": " + evidence
			}
			failures = append(failures, &failure{stage: s.name, name: t.name, message: message, command: makeCommand(s.name, t.id)})
			continue
		}
		f := byID[t.id]
		if f == nil { // a subtest finishes before its parent, and carries the message
			f = &failure{stage: s.name, id: t.id, rerunScope: t.rerunScope, name: t.name, message: t.text, command: makeCommand(s.name, t.id), shuffleSeed: t.shuffleSeed}
			f.canRerun = !finalTests.MatchString(t.id)
			byID[t.id], failures = f, append(failures, f)
		}
		if t.rerunScope == "" { // the failure may not recur if the test runs alone
			f.rerunScope, f.command = "", makeCommand(s.name, "")
		}
		if t.text != "" || !slices.ContainsFunc(f.failedSubtests, func(part string) bool { return strings.HasPrefix(part, t.name+"/") }) {
			f.failedSubtests = append(f.failedSubtests, t.name)
		}
		if evidence != "" && (f.canRerun || f.message == "") {
			f.name = t.name
			f.message = evidence
			f.canRerun = false
		}
	}
	// Test runners exit with status 1 when tests have failed. Any other status has another cause.
	if s.status == 0 || (s.status == 1 && len(failures) > 0) {
		return failures
	}
	f := &failure{stage: s.name, name: s.name, message: stageMessage(log), command: makeCommand(s.name, "")}
	switch s.status {
	case statusStopped:
		f.message = "was running when the run was stopped; its last output: " + lastLines(log)
	case statusHung:
		f.message = lastLines(log)
	default:
		f.canRerun = slices.Contains(rerunStages, s.name)
		if f.canRerun {
			if evidence := findFinalEvidence(log); evidence != "" {
				f.canRerun, f.message = false, evidence
			}
		}
		if found := rerunCommandLine.FindStringSubmatch(log); found != nil {
			f.command = found[1]
		}
	}
	return append(failures, f)
}

// makeCommand returns the command that runs one test of a stage, or the whole stage if id is empty.
func makeCommand(stage, id string) string {
	if id == "" {
		return "make " + stage
	}
	return fmt.Sprintf("make %s ONLY='%s'", stage, id)
}

// sameOrderCommand returns the command that runs the failure's package in the same shuffled order,
// or "" if the order was not random. It is needed because a test that fails due to an earlier test
// passes when it runs alone.
func (f *failure) sameOrderCommand(testArgs string) string {
	if f.shuffleSeed == "" {
		return ""
	}
	pkg, _, _ := strings.Cut(f.id, " ")
	return makeCommand(f.stage, pkg) + testArgsSuffix(strings.TrimSpace(testArgs+" -shuffle="+f.shuffleSeed))
}

// testArgsSuffix returns the suffix of a make command that passes testArgs as TESTARGS.
func testArgsSuffix(testArgs string) string {
	if testArgs == "" {
		return ""
	}
	return " TESTARGS='" + strings.ReplaceAll(testArgs, "'", `'\''`) + "'"
}

// A stage without a test framework prints the reason for its failure in a line with FAILED, and may
// print a command that reproduces it.
var (
	failedLine       = regexp.MustCompile(`(?m)^[a-z-]+: FAILED\b.*(\n {4}.*){0,3}`)
	rerunCommandLine = regexp.MustCompile(`(?m)^[a-z-]+: +again: (.*)$`)
	makeError        = regexp.MustCompile(`(?m)(^.*\n){0,3}^make(\[\d+\])?: \*\*\* .*$`)
)

// stageMessage finds the reason for a failure in the output of a stage or of a group of stages.
func stageMessage(log string) string {
	return cmp.Or(makeError.FindString(log), strings.Join(failedLine.FindAllString(log, 3), "; "), lastLines(log))
}

// lastLines returns the last three lines that are not blank.
func lastLines(text string) string {
	lines := slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return strings.TrimSpace(line) == "" })
	return strings.Join(lines[max(0, len(lines)-3):], "\n")
}
