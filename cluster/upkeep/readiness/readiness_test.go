package readiness

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

// problems changes the facts of a healthy master.
var problems = map[string]func(*Facts){
	"healthy":    func(*Facts) {},
	"disk":       func(f *Facts) { f.DiskLow = true },
	"history":    func(f *Facts) { f.CopiesHistory = true },
	"lag":        func(f *Facts) { f.Unapplied = maxUnappliedEntries + 1 },
	"unformed":   func(f *Facts) { f.Formed = false },
	"leaderless": func(f *Facts) { f.HasLeader = false },
	"restarted":  func(f *Facts) { f.CaughtUp = false },
	"cut-off":    func(f *Facts) { f.LeaderContactAge = maxLeaderContactAge + time.Millisecond },
	"old-term":   func(f *Facts) { f.Term++ },
	"learner":    func(f *Facts) { f.Learner = true },
}

// factsOf returns the facts of a master with problems such as "disk+lag".
func factsOf(master string) Facts {
	f := Facts{Formed: true, HasLeader: true, CaughtUp: true, Unapplied: maxUnappliedEntries, Term: 2, AppliedTerm: 2}
	for name := range strings.SplitSeq(master, "+") {
		problems[name](&f)
	}
	return f
}

func isReady(checks []Check) bool {
	return !slices.ContainsFunc(checks, func(c Check) bool { return !c.OK })
}

// readyMasters returns those of the running masters that are ready.
func readyMasters(masters ...string) (ready []string) {
	for i, master := range masters {
		var others []peers.Pong
		for _, other := range slices.Delete(slices.Clone(masters), i, i+1) {
			others = append(others, peers.Pong{Severity: factsOf(other).Severity()})
		}
		if isReady(factsOf(master).Checks(others)) {
			ready = append(ready, master)
		}
	}
	return ready
}

func TestOnlyTheBestMastersAreReady(t *testing.T) {
	for masters, want := range map[string]string{
		"healthy healthy healthy":     "healthy healthy healthy",
		"healthy disk disk":           "healthy",
		"healthy history lag":         "healthy",
		"disk":                        "disk",
		"disk disk disk":              "disk disk disk",
		"history history history":     "history history history",
		"lag lag lag":                 "lag lag lag",
		"disk history":                "disk",
		"disk disk+history disk+lag":  "disk",
		"history lag":                 "history",
		"disk disk restarted":         "disk disk",
		"disk+lag learner cut-off":    "disk+lag",
		"history old-term unformed":   "history",
		"leaderless":                  "",
		"leaderless leaderless+disk":  "",
		"unformed unformed unformed":  "",
		"restarted restarted cut-off": "",
	} {
		if got := strings.Join(readyMasters(strings.Fields(masters)...), " "); got != want {
			t.Errorf("of the masters %q, %q are ready, want %q", masters, got, want)
		}
	}
}

func TestSomeMasterIsReadyWhileThereIsALeader(t *testing.T) {
	for _, leader := range []string{"healthy", "disk", "history", "lag", "disk+history", "disk+lag", "history+lag", "disk+history+lag"} {
		for second := range problems {
			for third := range problems {
				if len(readyMasters(leader, second, third)) == 0 {
					t.Errorf("no master is ready of %s, %s and %s", leader, second, third)
				}
			}
		}
	}
}

func TestExcusedCheckHasAWarning(t *testing.T) {
	for _, c := range factsOf("disk").Checks(nil) {
		if !c.OK || strings.HasPrefix(c.Reason, "warning: free space is low") != (c.Name == "disk_space") {
			t.Errorf("got %+v", c)
		}
	}
}
