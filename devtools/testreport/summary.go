package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// The summary lists up to maxSlowTests tests that took at least slowSeconds.
const (
	maxSlowTests = 10
	slowSeconds  = 5
)

const (
	// maxMessageLength is the length, in characters, at which a message is truncated.
	maxMessageLength = 400
	// maxDetailedFailures is how many failures fit into the last 40 lines of a run with three lines
	// each. If there are more, each gets one line.
	maxDetailedFailures = 10
)

// summarize returns the summary, which ends with the failures, and whether the run has passed.
func summarize(r runResults, expected expectedSkips, o options) (text string, ok bool) {
	var slow, expectedLines, unexpectedLines []string
	counts := map[outcome]int{}
	for _, t := range slices.SortedStableFunc(slices.Values(r.tests), func(a, b testResult) int { return cmp.Compare(b.seconds, a.seconds) }) {
		counts[t.outcome]++
		if t.seconds >= slowSeconds && len(slow) < maxSlowTests {
			slow = append(slow, fmt.Sprintf("%5.0f s  %s", t.seconds, t.name))
		}
		switch {
		case t.outcome == skipped && expected.covers(t):
			expectedLines = append(expectedLines, t.name+": "+t.text)
		case t.outcome == skipped:
			unexpectedLines = append(unexpectedLines, t.name+": "+t.text)
		}
	}
	slices.Sort(expectedLines)
	slices.Sort(unexpectedLines)
	failures := map[verdict][]string{}
	for _, f := range r.failures {
		failures[f.verdict] = append(failures[f.verdict], f.describe(len(r.failures) <= maxDetailedFailures))
	}
	failedCount := len(failures[verdictBlocking])
	if o.strict {
		failedCount += len(unexpectedLines)
	}

	var b strings.Builder
	writeSection(&b, "Slowest tests", slow)
	writeSection(&b, "Skipped as expected", expectedLines)
	writeSection(&b, "Stages", stageLines(r))
	writeSection(&b, "Skipped here (make ci runs these, and fails on a skip that "+expectedSkipsFile+" does not explain)", unexpectedLines)
	writeSection(&b, "Known failures ("+knownFailuresFile+")", failures[verdictKnown])
	writeSection(&b, "Flaky (failed with this message, and passed in a rerun)", failures[verdictFlaky])
	writeSection(&b, "Failed", failures[verdictBlocking])
	if slices.ContainsFunc(r.failures, func(f *failure) bool { return f.isFinal && f.id != "" }) {
		b.WriteString("  A data race, a panic, a violated invariant, or a failure of a deterministic test is final, and gets no rerun.\n")
	}
	writeSection(&b, "Left out", r.notRun)
	fmt.Fprintf(&b, "\nFull output: %s\n", o.dir)
	if len(r.tests) > 0 {
		if o.tenth > 0 {
			fmt.Fprintf(&b, "Slow tests: TENTH=%d\n", o.tenth)
		}
		fmt.Fprintf(&b, "%d passed, %d failed, %d skipped\n", counts[passed]+len(failures[verdictFlaky]), failedCount, counts[skipped])
	}
	return b.String(), failedCount == 0
}

func stageLines(r runResults) (lines []string) {
	for _, s := range r.stages {
		has := func(v verdict) bool {
			return slices.ContainsFunc(r.failures, func(f *failure) bool { return f.stage == s.name && f.verdict == v })
		}
		seconds, state := fmt.Sprint(s.seconds), "ok"
		switch {
		case s.status == statusStopped:
			seconds, state = "-", "STOPPED"
		case has(verdictBlocking):
			state = "FAILED"
		case has(verdictFlaky):
			state = "ok after a rerun"
		}
		lines = append(lines, fmt.Sprintf("%5s s  %-17s %s", seconds, s.name, state))
	}
	return lines
}

func (f *failure) describe(detailed bool) string {
	name := oneLine(f.name)
	if len(f.failedSubtests) > 1 {
		name += fmt.Sprintf(" (and %d more)", len(f.failedSubtests)-1)
	}
	if detailed {
		return fmt.Sprintf("%s\n      %s\n      $ %s", name, shorten(f.message), f.command)
	}
	return fmt.Sprintf("%s: %s  $ %s", name, shorten(f.message), f.command)
}

// shorten returns a message as one line of at most maxMessageLength characters and an ellipsis.
func shorten(text string) string {
	message := []rune(cmp.Or(oneLine(text), "no message"))
	if len(message) > maxMessageLength {
		message = append(message[:maxMessageLength], '…')
	}
	return string(message)
}

// oneLine joins lines, and drops the control characters that a terminal would act on.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
}

func writeSection(b *strings.Builder, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(b, "\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}
