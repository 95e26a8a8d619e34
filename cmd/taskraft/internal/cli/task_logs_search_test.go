package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// startPrintingMaster starts a master and a worker that writes each payload as output and then
// fails the attempt. The returned function runs a command line against that master.
func startPrintingMaster(t *testing.T) (do func(line string) runResult) {
	t.Helper()
	m := tasktest.Start(t)
	m.Work(worker.Config{Default: func(ctx context.Context, task *worker.Task) (worker.Result, error) {
		fmt.Fprintf(worker.Output(ctx, worker.Stdout), "%s", task.Payload)
		return worker.Result{}, errors.New("mailbox full")
	}})
	return func(line string) runResult { return run(t, append(strings.Fields(line), "--masters", m.Addrs()[0])...) }
}

func TestLogsOfSilentAndUnstoredTasks(t *testing.T) {
	do := startPrintingMaster(t)
	do("submit --wait --kind send --max-attempts 1")
	do("logs 1").wantCode(t, exit.OK, "mailbox full", "worker's log")
	if r := do("logs --grep x"); strings.Contains(r.errOut, "warning") {
		t.Error(r.errOut)
	}
	do("queue set default --keep-output 0B").wantCode(t, exit.OK)
	do("logs --grep x").wantCode(t, exit.OK, "--keep-output")
	do("cluster retention --archive off --yes").wantCode(t, exit.OK)
	do("logs --grep x").wantCode(t, exit.OK, "the archive is off")
}

func TestLogsKeepTasksApart(t *testing.T) {
	do := startPrintingMaster(t)
	for _, text := range []string{"one", "two"} {
		do("submit --wait --kind send --max-attempts 1 --complete-output --payload " + text)
	}
	for line, want := range map[string]string{"logs --kind send": "two\none\n", "logs 1": "one"} {
		if r := do(line); r.out != want {
			t.Errorf("%s: want %q: %+v", line, want, r)
		}
	}
}
