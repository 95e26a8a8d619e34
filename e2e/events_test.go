package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// eventLine is one line of the output of taskraft events -o jsonl.
type eventLine struct {
	Cursor string `json:"cursor"`
	Task   string `json:"task"`
}

func parseEvents(t *testing.T, text string) (all []eventLine) {
	t.Helper()
	for line := range strings.Lines(text) {
		if !strings.HasSuffix(line, "\n") {
			break // the last line is incomplete
		}
		var e eventLine
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		all = append(all, e)
	}
	return all
}

// TestEventsOverLeaderKills follows the event log while the leader is repeatedly killed and
// restarted. Each task's creation must be reported exactly once, in order. Afterwards every master,
// including one that has just restarted, must return byte-identical events from the first entry on.
func TestEventsOverLeaderKills(t *testing.T) {
	t.Parallel()
	const tasks = 300
	c := newCluster(t)
	ctx := withTimeout(t, 3*time.Minute)
	follower := startCLI(ctx, t, c, "events", "-f", "--since", "oldest", "--type", "created", "-o", "jsonl")
	cl := newClient(t, c.Addrs())
	var want []string
	for i := range tasks {
		r, err := cl.Submit(ctx, client.Task{Queue: "q", RequestID: fmt.Sprint("r", i)})
		must(t, err)
		want = append(want, fmt.Sprint(r.ID))
		if i%75 != 50 {
			continue
		}
		leader, err := c.Leader(ctx)
		must(t, err)
		killAndRestart(t, c, leader)
	}
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "all is told", func() bool {
		return len(parseEvents(t, follower.stdout.String())) >= tasks
	}))
	events := parseEvents(t, follower.stdout.String())
	var got []string
	for _, e := range events {
		got = append(got, e.Task)
	}
	if !slices.Equal(got, want) {
		t.Error(invariant.Violation("S1, S4", "told of %d tasks, want %d, each once and in order: %v", len(got), len(want), got))
	}
	must(t, follower.cmd.Process.Kill())
	_ = follower.cmd.Wait()

	m := c.Masters()[0]
	must(t, m.Kill())
	must(t, m.Start())
	must(t, c.AwaitCatchUp(ctx, m))
	first := ""
	for _, m := range c.Masters() {
		all := startCLI(ctx, t, c, "events", "--masters", m.GRPC, "--since", "1", "-o", "jsonl")
		if code := all.waitExitCode(t); code != 0 {
			t.Fatalf("%s: exit code %d: %s", m.Name, code, all.stderr.String())
		}
		if first == "" {
			first = all.stdout.String()
		}
		if n := len(parseEvents(t, all.stdout.String())); n < tasks || all.stdout.String() != first {
			t.Error(invariant.Violation("C4", "%s tells of %d events, or other ones than the first master", m.Name, n))
		}
	}
	last := events[len(events)-1].Cursor
	rest := startCLI(ctx, t, c, "events", "--masters", m.GRPC, "--since", events[len(events)-2].Cursor, "--type", "created", "-o", "name")
	if code := rest.waitExitCode(t); code != 0 || rest.stdout.String() != last+"\n" {
		t.Errorf("behind the last but one: exit code %d, %q, want %s: %s", code, rest.stdout.String(), last, rest.stderr.String())
	}
}

// TestCompactedEvents requests events that no master retains any more. The CLI must report that
// they were compacted, and print a cursor from which to resume.
func TestCompactedEvents(t *testing.T) {
	c := newCluster(t, "--event-bytes", "0B")
	ctx := withTimeout(t, 3*time.Minute)
	for _, batch := range []string{"many", "more"} { // together more than twice the number of events that stay in memory
		many := startCLI(ctx, t, c, "submit", "--batch", batch, "--count", "75000", "--kind", "nobody", "-o", "name")
		if code := many.waitExitCode(t); code != 0 {
			t.Fatalf("exit code %d: %s", code, many.stderr.String())
		}
	}
	for _, m := range c.Masters() { // a lagging master would still have the first events
		must(t, localcluster.Poll(ctx, 50*time.Millisecond, m.Name+" has unpacked the batches", func() bool {
			one := startCLI(ctx, t, c, "events", "--masters", m.GRPC, "--since", "oldest", "--task", "150000", "-o", "name")
			return one.waitExitCode(t) == 0 && one.stdout.String() != ""
		}))
	}
	compacted := startCLI(ctx, t, c, "events", "--since", "1")
	if code := compacted.waitExitCode(t); code != 6 || !strings.Contains(compacted.stderr.String(), "no longer retained") || !strings.Contains(compacted.stderr.String(), "taskraft events --since ") {
		t.Errorf("exit code %d: %s", code, compacted.stderr.String())
	}
	_, from, _ := strings.Cut(compacted.stderr.String(), "taskraft events --since ")
	from, _, _ = strings.Cut(from, "\n")
	resumed := startCLI(ctx, t, c, "events", "--since", from, "--limit", "10", "-o", "name")
	if code := resumed.waitExitCode(t); code != 0 || strings.Count(resumed.stdout.String(), "\n") != 10 {
		t.Errorf("from %s on: exit code %d, %q: %s", from, code, resumed.stdout.String(), resumed.stderr.String())
	}
}
