package taskwait

import (
	"io"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestMissingResultIsNotPrintedAsEmpty(t *testing.T) {
	var stderr strings.Builder
	a := &app.App{Out: io.Discard, Err: &stderr}
	a.Config.Output = "table"
	err := printResult(t.Context(), a, nil, &taskraftv1.Task{State: taskraftv1.TaskState_SUCCEEDED, ResultRestricted: true})
	if err == nil || exit.Classify(err).Code != exit.Conflict {
		t.Errorf("a restricted result: %v", err)
	}
	err = printResult(t.Context(), a, nil, &taskraftv1.Task{State: taskraftv1.TaskState_SUCCEEDED, PayloadRemoved: true})
	if err != nil || !strings.Contains(stderr.String(), "archived without its result") {
		t.Errorf("an archived task: %v, %q", err, &stderr)
	}
}
