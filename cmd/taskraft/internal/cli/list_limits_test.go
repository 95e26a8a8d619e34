package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
)

// newCommandRunner starts a master, and returns a function that runs a command against it. The
// command must succeed.
func newCommandRunner(t *testing.T) func(line string, more ...string) (out, errOut string) {
	m, err := tasktest.Open(tasktest.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return func(line string, more ...string) (string, string) {
		t.Helper()
		r := run(t, append(strings.Fields(line+" --masters "+m.Addrs()[0]), more...)...)
		if r.code != exit.OK {
			t.Fatalf("%s: %+v", line, r)
		}
		return r.out, r.errOut
	}
}

func TestListsReportTheirLimit(t *testing.T) {
	do := newCommandRunner(t)
	for i := range 3 {
		do(fmt.Sprintf("submit --kind send --batch mailing-%d", i))
	}
	do("task kill 1 2 3")
	for _, command := range []string{"task list", "dead list", "batch list"} {
		for limit, want := range map[int]int{2: 2, 3: 3, 0: 3} {
			out, notice := do(fmt.Sprintf("%s -o name --limit %d", command, limit))
			if len(strings.Fields(out)) != want || strings.Contains(notice, "--limit 0 shows all") != (want < 3) {
				t.Errorf("%s --limit %d prints %q, and %q on stderr", command, limit, out, notice)
			}
		}
	}
}

func TestDeadMessagesCountsDistinctTexts(t *testing.T) {
	do := newCommandRunner(t)
	do("submit --queue mail --kind send --count 4")
	do("task kill 1 2 3", "--reason", "no mailbox 'ada'")
	do("task kill 4", "--reason", "no mailbox 'bob'")
	groups, _ := do("dead groups -o name")
	if out, _ := do("dead messages -o name --group " + strings.Fields(groups)[0]); out != "3\n" {
		t.Errorf("the largest group has the examples %q, want only task 3", out)
	}

	const command = "dead messages --queue mail"
	out, summary := do(command + " -o jsonl")
	want := `{"message":"no mailbox 'ada'","count":3,"example":"3"}` + "\n" + `{"message":"no mailbox 'bob'","count":1,"example":"4"}` + "\n"
	if out != want || summary != "2 distinct messages in 4 dead tasks\n" {
		t.Errorf("got %s%s, want %s", out, summary, want)
	}
	out, summary = do(command + " --sample 2 --limit 1")
	if !strings.Contains(out, "'bob'") || strings.Contains(out, "'ada'") {
		t.Errorf("the first message of the newest two tasks is %s", out)
	}
	for _, want := range []string{"--limit 0 shows all", "2 distinct messages in 2 dead tasks; older tasks were not examined"} {
		if !strings.Contains(summary, want) {
			t.Errorf("%q lacks %q", summary, want)
		}
	}
}
