package cli

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// After an outage, an operator finds the retries of one error among reminders, and cancels only
// those.
func TestSelectingRetryingTasks(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Default: func(_ context.Context, task *worker.Task) (worker.Result, error) {
		return worker.Result{}, errors.New(string(task.Payload))
	}})
	do := func(line string) string {
		t.Helper()
		r := run(t, append([]string{"--masters", m.Addrs()[0]}, strings.Fields(line)...)...)
		r.wantCode(t, exit.OK)
		return strings.Join(strings.Fields(r.out+" "+r.errOut), " ")
	}
	wantText := func(line, want string) {
		t.Helper()
		if got := do(line); !strings.Contains(got, want) {
			t.Errorf("%s prints %q, want %q in it", line, got, want)
		}
	}
	do("submit --kind send --backoff 1h,1h --payload unreachable --count 2")
	do("submit --kind send --backoff 1h,1h --payload full")
	do("submit --kind send --delay 7d")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	haveFailed := func() bool { return strings.Contains(do("queue get default"), "delayed 1 retrying 3") }
	if err := localcluster.Poll(ctx, 20*time.Millisecond, "three tasks wait for a retry", haveFailed); err != nil {
		t.Fatal(err)
	}
	wantText("task update --state scheduled --now --dry-run", "4 matching tasks (1 delayed, 3 retrying)")
	wantText("task get 4", "scheduled for delay")
	group := regexp.MustCompile(`error group (\w{16})`).FindStringSubmatch(do("task get 1"))
	if group == nil {
		t.Fatal("task get shows no error group")
	}
	wantText("task cancel --scheduled-for retry --group "+group[1]+" --yes", "2 matching tasks cancelled")
	if got := do("task list --scheduled-for RETRY -o name"); got != "3" {
		t.Errorf("the remaining retrying tasks are %q, want 3", got)
	}
}

func TestStopGraceSetting(t *testing.T) {
	m := tasktest.Start(t)
	for _, step := range []struct {
		args  []string
		isSet bool
	}{{[]string{"--stop-grace", "2h"}, true}, {[]string{"--unset", "stop-grace"}, false}} {
		r := run(t, append([]string{"--masters", m.Addrs()[0], "queue", "set", "imports"}, step.args...)...)
		r.wantCode(t, exit.OK)
		if got := strings.Join(strings.Fields(r.out), " "); strings.Contains(got, "stop grace 2h0m0s") != step.isSet {
			t.Errorf("after %v: %s", step.args, got)
		}
	}
}
