package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// The summary lists up to slowCount tests that took at least slowSeconds.
const (
	slowCount   = 10
	slowSeconds = 5
)

const (
	// messageLength is where a message is cut, in characters.
	messageLength = 400
	// roomyFailures is how many failures fit into the last 40 lines of a run with three lines each.
	// If there are more, each gets one line.
	roomyFailures = 10
)

// summarize returns the summary, which ends with the failures, and whether the run has passed.
func summarize(r run, expected expectedSkips, o options) (text string, ok bool) {
	var slow, expectedLines, unexpectedLines []string
	counts := map[outcome]int{}
	for _, t := range slices.SortedStableFunc(slices.Values(r.tests), func(a, b test) int { return cmp.Compare(b.seconds, a.seconds) }) {
		counts[t.outcome]++
		if t.seconds >= slowSeconds && len(slow) < slowCount {
			slow = append(slow, fmt.Sprintf("%5.0f s  %s", t.seconds, t.name))
		}
		switch {
		case t.outcome == skipped && expected.cover(t):
			expectedLines = append(expectedLines, t.name+": "+t.text)
		case t.outcome == skipped:
			unexpectedLines = append(unexpectedLines, t.name+": "+t.text)
		}
	}
	slices.Sort(expectedLines)
	slices.Sort(unexpectedLines)
	failures := map[verdict][]string{}
	for _, f := range r.failures {
		failures[f.verdict] = append(failures[f.verdict], f.describe(len(r.failures) <= roomyFailures))
	}
	failedCount := len(failures[blocking])
	if o.strict {
		failedCount += len(unexpectedLines)
	}

	var b strings.Builder
	section(&b, "Slowest tests", slow)
	section(&b, "Skipped as expected", expectedLines)
	section(&b, "Stages", stageLines(r))
	section(&b, "Skipped here (make ci runs these, and fails on a skip that "+expectedSkipsFile+" does not explain)", unexpectedLines)
	section(&b, "Known failures ("+knownFailuresFile+")", failures[known])
	section(&b, "Flaky (failed with this message, and passed in a rerun)", failures[flaky])
	section(&b, "Failed", failures[blocking])
	if slices.ContainsFunc(r.failures, func(f *failure) bool { return f.final && f.id != "" }) {
		b.WriteString("  A data race, a panic, a violated invariant, or a failure of a deterministic test is final, and gets no rerun.\n")
	}
	section(&b, "Left out", r.notRun)
	fmt.Fprintf(&b, "\nFull output: %s\n", o.dir)
	if len(r.tests) > 0 {
		if o.tenth > 0 {
			fmt.Fprintf(&b, "Slow tests: TENTH=%d\n", o.tenth)
		}
		fmt.Fprintf(&b, "%d passed, %d failed, %d skipped\n", counts[passed]+len(failures[flaky]), failedCount, counts[skipped])
	}
	return b.String(), failedCount == 0
}

func stageLines(r run) (lines []string) {
	for _, s := range r.stages {
		has := func(v verdict) bool {
			return slices.ContainsFunc(r.failures, func(f *failure) bool { return f.stage == s.name && f.verdict == v })
		}
		seconds, state := fmt.Sprint(s.seconds), "ok"
		switch {
		case s.status == stopped:
			seconds, state = "-", "STOPPED"
		case has(blocking):
			state = "FAILED"
		case has(flaky):
			state = "ok after a rerun"
		}
		lines = append(lines, fmt.Sprintf("%5s s  %-17s %s", seconds, s.name, state))
	}
	return lines
}

func (f *failure) describe(roomy bool) string {
	name := oneLine(f.name)
	if len(f.parts) > 1 {
		name += fmt.Sprintf(" (and %d more)", len(f.parts)-1)
	}
	if roomy {
		return fmt.Sprintf("%s\n      %s\n      $ %s", name, shorten(f.message), f.command)
	}
	return fmt.Sprintf("%s: %s  $ %s", name, shorten(f.message), f.command)
}

// shorten returns a message as one line of at most messageLength characters and an ellipsis.
func shorten(text string) string {
	message := []rune(cmp.Or(oneLine(text), "no message"))
	if len(message) > messageLength {
		message = append(message[:messageLength], '…')
	}
	return string(message)
}

// oneLine joins lines, and drops the control characters that a terminal would act on.
func oneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }), " ")
}

func section(b *strings.Builder, title string, lines []string) {
	if len(lines) > 0 {
		fmt.Fprintf(b, "\n%s:\n  %s\n", title, strings.Join(lines, "\n  "))
	}
}
