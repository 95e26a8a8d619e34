package main

import (
	"fmt"
	"iter"
	"os"
	"regexp"
	"slices"
	"strings"
)

const (
	expectedSkipsFile = "scripts/expected-skips.txt"
	knownFailuresFile = "scripts/known-failures.txt"
	// maxKnownFailures keeps the list of known failures from becoming a way to turn tests off.
	maxKnownFailures = 20
)

// expectedSkips holds patterns that match "NAME: REASON" of the tests that CI may skip.
type expectedSkips []*regexp.Regexp

// readExpectedSkips reads one regular expression per line.
func readExpectedSkips(path string) (expectedSkips, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var expected expectedSkips
	for n, line := range listEntries(string(text)) {
		pattern, err := regexp.Compile("^(?:" + line + ")")
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, n, err)
		}
		expected = append(expected, pattern)
	}
	return expected, nil
}

func (e expectedSkips) covers(t testResult) bool {
	return slices.ContainsFunc(e, func(pattern *regexp.Regexp) bool { return pattern.MatchString(t.name + ": " + t.text) })
}

// readKnownFailures reads lines of the form "NAME: REASON", and returns the reasons by name.
func readKnownFailures(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	known := map[string]string{}
	for n, line := range listEntries(string(text)) {
		name, reason, ok := strings.Cut(line, ": ")
		if !ok {
			return nil, fmt.Errorf("%s:%d: want the test's id, a colon, and the reason", path, n)
		}
		known[name] = reason
		if len(known) > maxKnownFailures {
			return nil, fmt.Errorf("%s:%d: more than %d known failures: fix one first", path, n, maxKnownFailures)
		}
	}
	return known, nil
}

// listEntries yields the lines of a list with their numbers, without blank lines and # comments.
func listEntries(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, line := range strings.Split(text, "\n") {
			line = strings.TrimSpace(line)
			if line != "" && line[0] != '#' && !yield(i+1, line) {
				return
			}
		}
	}
}
