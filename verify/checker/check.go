package checker

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

// Finding is a violation that the checker has found.
type Finding struct {
	ID   string // the violated invariant, or "vacuity" or "model"
	Text string
}

// Report holds the findings of a check, and counts of the operations and events that it examined.
type Report struct {
	Findings []Finding
	Counts   map[string]int
	Gaps     Gaps
}

// maxFindings limits the number of findings that are reported for one invariant.
const maxFindings = 10

func (r *Report) add(id, format string, args ...any) {
	n := 0
	for _, f := range r.Findings {
		if f.ID == id {
			n++
		}
	}
	if n < maxFindings {
		r.Findings = append(r.Findings, Finding{id, fmt.Sprintf(format, args...)})
	}
}

// Floor holds the minimum values of Report.Counts. A run with lower counts proves nothing.
type Floor map[string]int

// Check checks a history. A count below floor is a finding. If the history has no applied entries,
// only the responses that clients and workers received are checked. To require entries, set a floor
// for "entry".
func Check(h *History, floor Floor) *Report {
	r := &Report{Counts: make(map[string]int)}
	r.checkSubmits(h)
	if len(h.Applied) > 0 {
		log := r.mergeApplied(h)
		r.scanLog(log)
		r.replay(log)
		r.checkAcknowledged(h, log)
		r.checkExpiries(h, log)
		r.checkStoredHistory(h, log)
	}
	r.checkFreshness(h)
	r.checkStableResults(h)
	r.checkLinearizable(h)
	r.checkExclusive(h)
	r.findGaps(h)
	r.checkFinals(h)
	r.checkCoverage(h, floor)
	return r
}

// checkCoverage reports a vacuous run, in which a fault had no effect or a count is below floor.
func (r *Report) checkCoverage(h *History, floor Floor) {
	for _, op := range h.Ops {
		r.Counts[op.Kind+" "+op.Outcome]++
	}
	for _, f := range h.Faults {
		switch {
		case f.Skipped != "":
			r.Counts["fault skipped"]++
		case f.Effect == "":
			r.add("vacuity", "fault %s of %s had no effect", f.Kind, f.Target)
		default:
			r.Counts["fault"]++
			r.Counts["fault "+f.Kind]++
		}
	}
	r.Counts["execution"] = len(h.Runs)
	for _, name := range slices.Sorted(maps.Keys(floor)) {
		if r.Counts[name] < floor[name] {
			r.add("vacuity", "%d × %s, at least %d are needed to prove anything", r.Counts[name], name, floor[name])
		}
	}
}

// Print writes the counts, the gaps and the findings.
func (r *Report) Print(w io.Writer) {
	parts := make([]string, 0, len(r.Counts))
	for _, name := range slices.Sorted(maps.Keys(r.Counts)) {
		parts = append(parts, fmt.Sprintf("%s %d", name, r.Counts[name]))
	}
	fmt.Fprintf(w, "checker: %s\n", strings.Join(parts, ", "))
	r.Gaps.Print(w)
	for _, f := range r.Findings {
		fmt.Fprintf(w, "checker: VIOLATION %s: %s\n", f.ID, f.Text)
	}
	if len(r.Findings) == 0 {
		fmt.Fprintln(w, "checker: everything holds")
	}
}

// Save writes the report as JSON.
func (r *Report) Save(path string) error {
	text, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return fmt.Errorf("save report: %w", err)
	}
	return os.WriteFile(path, append(text, '\n'), 0o600)
}
