package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// The ids between the parent and its dependent give the dependent time to run and fail.
func TestADependentThatFailsAgainIsRetriedOnce(t *testing.T) {
	for _, command := range []string{"task retry", "dead retry"} {
		m := tasktest.Start(t)
		m.Work(worker.Config{Default: func(_ context.Context, task *worker.Task) (worker.Result, error) {
			if task.Kind == "bad" {
				return worker.Result{}, errors.New("no")
			}
			return worker.Result{}, nil
		}})
		c := scriptedCluster{t, m.Addrs()[0]}
		c.do("queue pause default", "", "")
		c.do("submit --kind good", "1", "")
		c.do("submit --queue idle --kind other --count 200", "", "")
		c.do("submit --kind bad --max-attempts 1 --after 1", "202", "")
		c.do("task kill "+lines("%d", 1, 201), "", "")
		c.do("queue resume default", "", "")
		c.want(command+" -o name "+lines("%d", 202, 1), exit.OK, lines("%d", 1, 202))
		if got := c.run("task wait 202 -o jsonl").out; !strings.Contains(got, `"generation":2`) {
			t.Errorf("after %s, the dependent is %s", command, got)
		}
	}
}

func TestRetryOfManyGivesAUniqueKeyToItsNewestTask(t *testing.T) {
	c := newScriptedCluster(t)
	for _, id := range []string{"1", "2"} {
		c.do("submit --kind sync --unique-key k", id, "")
		c.do("task kill "+id, "", "")
	}
	c.want("task retry -o name 1 2", exit.Conflict, "2\n", "task 1: ")
}

func TestRetryOfManyAcceptsADependentThatCameBackWithItsParent(t *testing.T) {
	c := newScriptedCluster(t)
	c.do("submit --kind a --count 20", "", "")
	c.do("submit --kind b --after 20", "21", "")
	c.do("task kill "+lines("%d", 1, 20), "", "")
	c.want("task retry --priority 5 -o name "+lines("%d", 1, 21), exit.OK, lines("%d", 1, 21))
	if got := c.run("task get 21 -o jsonl").out; !strings.Contains(got, `"priority":5`) {
		t.Errorf("the dependent lacks the change: %s", got)
	}
}
