package cli

import (
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestDeleteByFilter(t *testing.T) {
	c := newScriptedCluster(t)
	c.do("queue set mail --retain-count 500", "", "")
	c.do("submit --queue mail --kind send --count 700", "", "")
	c.do("submit --queue other --kind send", "701", "")
	c.do("task cancel --all --yes", "701", "")
	c.awaitOutput("task list --archived --limit 1 -o name", "200\n")
	c.do("submit --queue mail --kind send", "702", "")

	c.want("task delete", exit.Usage, "", "--all")
	c.want("task delete 1 --queue mail", exit.Usage, "")
	c.want("task delete --state ready", exit.Usage, "")
	c.want("task delete --filter nonsense --yes", exit.Usage, "", "nonsense")
	c.want("task delete --filter AND --yes", exit.Usage, "", "want a term on each side")
	c.want("task delete --group 9a3f01c2d4e5b687 --yes", exit.OK, "0\n")
	c.want("task delete --queue mail --dry-run -o name", exit.OK, lines("%d", 700, 681),
		"skipping 1 unfinished task", "include 200 archived tasks", "700 matching tasks, nothing was deleted")
	c.want("task delete --queue mail", exit.Error, "", "delete 700 matching tasks?", "nothing was deleted")
	c.want("task delete --filter state=READY --yes", exit.OK, "0\n", "skipping 1 unfinished task")
	c.want("task delete --queue mail --state dead", exit.OK, "0\n")
	c.want("task delete --archived --filter id<=50 --yes", exit.OK, "50\n")
	c.want("task delete --queue mail --yes", exit.OK, "650\n", "650 matching tasks deleted")
	c.want("task list -o name", exit.OK, "702\n701\n")
}

func TestDeleteByFilterContinuesAfterRejectedTasks(t *testing.T) {
	c := newScriptedCluster(t)
	c.do("submit --kind a --count 2", "", "")
	c.do("submit --batch open -f "+writeTempFile(t, "batch.jsonl", lines(`{"kind": "k%d"}`, 1, 3)), "", "")
	c.do("task cancel 1 2 3 4", "", "")
	c.want("task delete --all --yes", exit.Conflict, "2\n", "2 matching tasks deleted", "2 matching tasks cannot be deleted yet")
	c.want("task list -o name", exit.OK, "5\n4\n3\n")
}
