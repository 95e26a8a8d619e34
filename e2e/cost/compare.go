package main

import (
	"errors"
	"fmt"
	"io"
)

// failingRatio is the regression threshold. The check fails if the current version's count divided
// by the release's count reaches it.
const failingRatio = 1.05

// result has the counts per task of both binaries.
type result struct {
	scenario          string
	released, current counts
}

// compare prints the results, and returns an error for each count that has grown too much or is missing.
func compare(w io.Writer, results []result) error {
	var errs []error
	fmt.Fprintf(w, "%-28s %11s %11s %7s\n", "per task, on three masters", "release", "current", "ratio")
	for _, r := range results {
		for _, name := range []string{allocations, bytesAllocated, bytesWritten, instructions, cpuTime} {
			title := r.scenario + ": " + name
			released := r.released[name]
			current := r.current[name]
			if released <= 0 || current <= 0 {
				fmt.Fprintf(w, "%-28s %11s\n", title, "not counted")
				if name != instructions && name != cpuTime {
					errs = append(errs, fmt.Errorf("%s: not counted", title))
				}
				continue
			}
			fmt.Fprintf(w, "%-28s %11.2f %11.2f %7.3f\n", title, released, current, current/released)
			if current/released >= failingRatio && name != cpuTime { // CPU time varies with the machine's load
				errs = append(errs, fmt.Errorf("%s: %.1f %% more than the release", title, 100*(current/released-1)))
			}
		}
	}
	return errors.Join(errs...)
}
