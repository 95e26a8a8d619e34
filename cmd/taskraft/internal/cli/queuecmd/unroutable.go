package queuecmd

import (
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unroutableTaskFields lists the groups of a queue's tasks that no worker can run, as label-value pairs
// for show.Fields.
func unroutableTaskFields(q *taskraftv1.Queue) (out []string) {
	for _, u := range q.GetUnserved() {
		text := phrase.Plural(int(u.GetTasks()), "task")
		if needs := show.Clean(healthcheck.DescribeRequirements(u)); needs != "" {
			text += " of " + needs
		}
		out = append(out, "waits for a worker", text)
	}
	if len(q.GetUnserved()) >= fsm.MaxUnserved {
		out = append(out, "waits for a worker", "possibly further groups, which are smaller")
	}
	return out
}
