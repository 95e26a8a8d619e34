package taskview

import (
	"fmt"

	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// describeErrorGroup returns the id of a task's error group, with the command that lists the
// group's other tasks in the same state. It returns "" if the task's record names no group.
func describeErrorGroup(t *taskraftv1.Task) string {
	switch {
	case t.GetErrorGroup() == "":
		return ""
	case t.GetScheduledFor() == scheduled.Retry:
		return fmt.Sprintf("%s (taskraft task list --scheduled-for retry --group %[1]s)", t.GetErrorGroup())
	}
	return fmt.Sprintf("%s (taskraft task list --group %[1]s)", t.GetErrorGroup())
}
