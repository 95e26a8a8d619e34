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

// happened is a line of taskraft events -o jsonl.
type happened struct {
	Cursor string `json:"cursor"`
	Task   string `json:"task"`
}

func readEvents(t *testing.T, text string) (all []happened) {
	t.Helper()
	for line := range strings.Lines(text) {
		if !strings.HasSuffix(line, "\n") {
			break // it is being written
		}
		var e happened
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		all = append(all, e)
	}
	return all
}

// TestEventsOverLeaderKills (B8) follows events while each master in turn is killed and
// restarted: every task's creation is reported, once, in order. Afterwards every master, a
// restarted one too, returns the same from the first entry on, byte for byte.
func TestEventsOverLeaderKills(t *testing.T) {
	t.Parallel()
	const tasks = 300
	c := newCluster(t)
	ctx := within(t, 3*time.Minute)
	follower := runTaskraft(ctx, t, c, "events", "-f", "--since", "oldest", "--type", "created", "-o", "jsonl")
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
		return len(readEvents(t, follower.out.String())) >= tasks
	}))
	events := readEvents(t, follower.out.String())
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
		all := runTaskraft(ctx, t, c, "events", "--masters", m.GRPC, "--since", "1", "-o", "jsonl")
		if code := all.exit(t); code != 0 {
			t.Fatalf("%s: exit code %d: %s", m.Name, code, all.err.String())
		}
		if first == "" {
			first = all.out.String()
		}
		if n := len(readEvents(t, all.out.String())); n < tasks || all.out.String() != first {
			t.Error(invariant.Violation("C4", "%s tells of %d events, or other ones than the first master", m.Name, n))
		}
	}
	last := events[len(events)-1].Cursor
	rest := runTaskraft(ctx, t, c, "events", "--masters", m.GRPC, "--since", events[len(events)-2].Cursor, "--type", "created", "-o", "name")
	if code := rest.exit(t); code != 0 || rest.out.String() != last+"\n" {
		t.Errorf("behind the last but one: exit code %d, %q, want %s: %s", code, rest.out.String(), last, rest.err.String())
	}
}

// TestCompactedEvents: events that no master keeps any more are reported as compacted,
// by the command, too, with where to go on.
func TestCompactedEvents(t *testing.T) {
	c := newCluster(t, "--event-bytes", "0B")
	ctx := within(t, 3*time.Minute)
	for _, batch := range []string{"many", "more"} { // together over twice the events that stay in memory
		many := runTaskraft(ctx, t, c, "submit", "--batch", batch, "--count", "75000", "--kind", "nobody", "-o", "name")
		if code := many.exit(t); code != 0 {
			t.Fatalf("exit code %d: %s", code, many.err.String())
		}
	}
	for _, m := range c.Masters() { // one that lags would still have the first events
		must(t, localcluster.Poll(ctx, 50*time.Millisecond, m.Name+" has unpacked the batches", func() bool {
			one := runTaskraft(ctx, t, c, "events", "--masters", m.GRPC, "--since", "oldest", "--task", "150000", "-o", "name")
			return one.exit(t) == 0 && one.out.String() != ""
		}))
	}
	gone := runTaskraft(ctx, t, c, "events", "--since", "1")
	if code := gone.exit(t); code != 6 || !strings.Contains(gone.err.String(), "no longer retained") || !strings.Contains(gone.err.String(), "taskraft events --since ") {
		t.Errorf("exit code %d: %s", code, gone.err.String())
	}
	_, from, _ := strings.Cut(gone.err.String(), "taskraft events --since ")
	from, _, _ = strings.Cut(from, "\n")
	some := runTaskraft(ctx, t, c, "events", "--since", from, "--limit", "10", "-o", "name")
	if code := some.exit(t); code != 0 || strings.Count(some.out.String(), "\n") != 10 {
		t.Errorf("from %s on: exit code %d, %q: %s", from, code, some.out.String(), some.err.String())
	}
}
