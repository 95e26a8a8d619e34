package cli

import (
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
)

// Against a real master, each command line either does what it appears to do, or is rejected before
// it has any effect.
func TestAmbiguousArgumentsAreRejectedWithoutEffect(t *testing.T) {
	m := tasktest.Start(t)
	env := []string{"TASKRAFT_MASTERS=" + strings.Join(m.Addrs(), ",") + ","}
	taskraft := func(code int, want string, args ...string) string {
		t.Helper()
		r := runIn(t, env, "", args...)
		r.wantCode(t, code, want)
		return strings.TrimSpace(r.out)
	}
	taskraft(exit.OK, "", "submit", "-q", "mail", "--kind", "a", "--count", "3")
	for _, tt := range []struct {
		want string
		args []string
	}{
		{"--kind: given, but empty", []string{"task", "cancel", "--kind", "", "--state", "ready", "--yes"}},
		{"--label: given, but empty", []string{"task", "cancel", "--label", "", "--yes"}},
		{"--filter: given, but empty", []string{"task", "cancel", "--filter", " ", "-q", "mail", "--yes"}},
		{"want a value", []string{"task", "cancel", "--filter", "kind=", "--yes"}},
		{"want a term on each side", []string{"task", "cancel", "--filter", " AND ", "--yes"}},
		{"--kind: given, but empty", []string{"dead", "retry", "--kind", "", "--yes"}},
		{"--worker: given, but empty", []string{"events", "--worker", ""}},
		{"--broadcast: given, but empty", []string{"submit", "--broadcast", "", "--kind", "a"}},
		{"did you mean READY?", []string{"task", "list", "--state", "reddy"}},
		{"did you mean READY?", []string{"task", "list", "--filter", "state=reddy"}},
		{"did you mean dead?", []string{"events", "--type", "ded"}},
		{"did you mean mail?", []string{"task", "list", "--queue", "Mail"}},
		{"not a valid queue name", []string{"task", "list", "--filter", "queue=Mail"}},
		{"--since: is in the future", []string{"task", "list", "--since", "2999-01-01T00:00:00Z"}},
		{"not after --since", []string{"task", "list", "--since", "1h", "--until", "2h"}},
		{`argument 2 after --: not UTF-8 (got "K\xf6ln.txt"`, []string{"submit", "--", "touch", "K\xf6ln.txt"}},
		{"or two pairs?", []string{"submit", "--kind", "a", "--label", "title=a,b=c"}},
		{"a control character", []string{"submit", "--kind", "a", "--label", "v=a\x7fb"}},
		{"want --records=false", []string{"queue", "delete", "--records", "false", "mail"}},
	} {
		taskraft(exit.Usage, tt.want, tt.args...)
	}
	if got := strings.Fields(taskraft(exit.OK, "", "task", "list", "--filter", "queue='mail'", "--since", "1d", "-o", "name")); len(got) != 3 {
		t.Errorf("found %q, want the three tasks, of which none was cancelled", got)
	}
	taskraft(exit.OK, "is in the past: the task can start immediately", "submit", "--kind", "a", "--at", "2026-01-05T09:00:00Z")

	id := taskraft(exit.OK, "", "submit", "--kind", "a", "--label", "a = 1", "--label", "title=Hello, world")
	var task struct {
		Spec struct{ Labels map[string]string }
	}
	if err := json.Unmarshal([]byte(taskraft(exit.OK, "", "task", "get", id, "-o", "json")), &task); err != nil || fmt.Sprint(task.Spec.Labels) != "map[a:1 title:Hello, world]" {
		t.Errorf("got labels %v, %v", task.Spec.Labels, err)
	}
	taskraft(exit.OK, "", "queue", "set", "mail", "--self-fence")
	if got := taskraft(exit.OK, "", "queue", "set", "mail", "--self-fence=false", "-o", "json"); !strings.Contains(got, `"self_fence": false`) {
		t.Errorf("--self-fence=false leaves %s", got)
	}
}

func TestCompletion(t *testing.T) {
	m := tasktest.Start(t)
	env := []string{"TASKRAFT_MASTERS=" + m.Addrs()[0], "MAIL_HOST=x"}
	runIn(t, env, "", "submit", "-q", "mail", "--kind", "send", "--label", "tenant=7").wantCode(t, exit.OK)
	runIn(t, env, "", "schedule", "create", "nightly", "--cron", "@daily", "--kind", "a").wantCode(t, exit.OK)
	for line, want := range map[string]string{
		"queue get ":                  "mail :4",
		"queue pause mail ":           ":4",
		"schedule get n":              "nightly :4",
		"task list --queue m":         "mail :4",
		"task list --kind ":           "send :4",
		"task list --label ":          "tenant= :6",
		"task list --state ready,sch": "ready,scheduled :4",
		"task list --state RU":        "RUNNING :4",
		"events --type ex":            "expired :4",
		"task list -o j":              "json jsonl :4",
		"worker run --pass-env MAIL":  "MAIL_HOST :4",
		"queue list ":                 ":4",
		"dev --masters ":              "1 3 5 :4",
		"submit --broadcast ":         "all :4",
	} {
		if got := completions(t, env, line); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	silent := listenSilently(t)
	start := time.Now()
	r := runIn(t, []string{"TASKRAFT_MASTERS=" + silent}, "", "__complete", "queue", "get", "")
	if took := time.Since(start); strings.TrimSpace(r.out) != ":4" || strings.Contains(r.errOut, "taskraft:") {
		t.Errorf("without an answer: %q and %q after %v", r.out, r.errOut, took)
	}
}

// listenSilently returns an address that accepts connections but never responds.
func listenSilently(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}
