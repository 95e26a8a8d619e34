package queuecmd

import (
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/findings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unservedFields lists what of a queue waits for a worker, as label and value.
func unservedFields(q *taskraftv1.Queue) (out []string) {
	for _, u := range q.GetUnserved() {
		text := phrase.Plural(int(u.GetTasks()), "task")
		if needs := show.Clean(findings.DescribeRequirements(u)); needs != "" {
			text += " of " + needs
		}
		out = append(out, "waits for a worker", text)
	}
	return out
}
