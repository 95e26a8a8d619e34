package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

const (
	// maxReruns is the maximum number of reruns of one failure.
	maxReruns = 2
	// maxRerunFailures is the largest number of failures for which reruns are tried. More failures
	// than that probably have a common cause.
	maxRerunFailures = 10
	// rerunTimeout is how long one rerun may take before it counts as hung.
	rerunTimeout = 10 * time.Minute
)

// rerunner reruns a failure in isolation, for at most limit, and writes the results to dir.
type rerunner func(f *failure, dir string, limit time.Duration) error

// runAlone reruns the failure's scope through make, as a developer would, but omits the same slow
// tests as the original run.
func runAlone(f *failure, dir string, limit time.Duration) error {
	fmt.Printf("\n== rerun: %s\n", f.name)
	cmd := exec.Command("make", f.stage, "ONLY="+f.rerunScope, "SLOW_TESTS="+os.Getenv("SLOW_TESTS"))
	cmd.Env = append(os.Environ(), "TEST_RESULTS="+dir, fmt.Sprintf("HANG_TIMEOUT=%.0fs", limit.Seconds()))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

// classifyFailures marks the known failures, and reruns the other failures that may be flaky. It
// runs after all stages have finished, so a rerun has the machine to itself.
func classifyFailures(failures []*failure, reasons map[string]string, o options, rerun rerunner) error {
	var candidates []*failure
	for _, f := range failures {
		switch reason := f.knownReason(reasons); {
		case !f.canRerun:
			f.isFinal = true
		case reason != "":
			f.verdict, f.message = verdictKnown, reason+": "+f.message
		default:
			candidates = append(candidates, f)
		}
	}
	if len(candidates) > maxRerunFailures {
		fmt.Printf("\n== no reruns: more than %d tests have failed\n", maxRerunFailures)
		return nil
	}
	for i, f := range candidates {
		for try := 1; try <= maxReruns && f.canRerun && f.verdict == verdictBlocking; try++ {
			limit := min(rerunTimeout, time.Until(o.deadline))
			if limit < time.Second {
				return nil
			}
			dir := filepath.Join(o.dir, fmt.Sprintf("rerun-%d.%d", i+1, try))
			if err := rerun(f, dir, limit); err != nil {
				return fmt.Errorf("rerun %s: %w", f.name, err)
			}
			r, err := readRun(dir)
			if err != nil {
				return err
			}
			f.applyRerun(r)
		}
	}
	return nil
}

// knownReason returns the reason from the list of known failures if the list covers the whole test
// or each of its failed subtests. Otherwise it returns "".
func (f *failure) knownReason(reasons map[string]string) string {
	if reason := reasons[f.id]; reason != "" || f.id == "" {
		return reason
	}
	if slices.ContainsFunc(f.failedSubtests, func(part string) bool { return reasons[part] == "" }) {
		return ""
	}
	return reasons[f.failedSubtests[0]]
}

// applyRerun updates f with the results of its rerun. A test that was skipped or not found does not
// count as passed.
func (f *failure) applyRerun(r runResults) {
	if i := slices.IndexFunc(r.failures, func(other *failure) bool { return !other.canRerun }); i >= 0 {
		f.canRerun, f.message = false, "in its rerun: "+r.failures[i].message
		return
	}
	ran := f.id == "" || slices.ContainsFunc(r.tests, func(t testResult) bool { return t.id == f.id && t.outcome == passed })
	if ran && len(r.failures) == 0 {
		f.verdict, f.command = verdictFlaky, cmp.Or(f.sameOrderCommand(""), f.command)
	}
}
