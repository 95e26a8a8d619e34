package main

import (
	"regexp"
	"strings"
)

// A final failure is evidence of a bug even if it never happens again. It is not rerun, and the list
// of known failures cannot excuse it. A failure outside any test is final too: a build error, a
// finding of a linter or an API check, a seed of a simulator, or a process that did not finish.

// rerunStages are rerun as a whole after a failure. They have no single tests to rerun, and a slow
// machine can make them fail.
var rerunStages = []string{"chaos", "rollout", "sdk-failover"}

// finalTests matches the ids of the tests whose failures are always final: those of the state
// machine, which is deterministic, of the simulators and the checker, and of frozen data.
var finalTests = regexp.MustCompile(`^(fsm|verify/(sim|model|checker|equivalence))[ /]| Test\w*(Golden|IsFrozen|FrozenDirectories|FrozenBackups|FrozenBackupStores)|test_values_released`)

// finalPatterns match the output of a final failure, and the lines after it that help to find the
// cause.
var finalPatterns = []*regexp.Regexp{
	regexp.MustCompile(raceReportTitle + `(\n.*){0,3}|race detected (during|outside).*`),
	regexp.MustCompile(`(?m)^\s*(panic|fatal error): .*|(handler panicked|http: panic serving).*`),
	regexp.MustCompile(`.*\bVIOLATION .*`), // printed by internal/testing/invariant
	// A test that checks something else has encountered a lost task. TestProductMessagesAreFinal
	// pins the wording.
	regexp.MustCompile(`.*\bno such task\b.*`),
}

// findFinalEvidence returns the part of output that makes a failure final, or "" if there is none.
func findFinalEvidence(output string) string {
	for _, pattern := range finalPatterns {
		for _, found := range pattern.FindAllString(output, -1) {
			// A vacuity finding is not a bug in the product: the run was too slow to prove
			// anything.
			if !strings.Contains(found, "VIOLATION vacuity") {
				return found
			}
		}
	}
	return ""
}
