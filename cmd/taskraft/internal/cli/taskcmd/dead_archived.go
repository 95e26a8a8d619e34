package taskcmd

import (
	"context"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// archivedDead says whether the archive has DEAD tasks, which the listings of the dead-letter queue lack.
type archivedDead struct {
	filter    string // selects those tasks; empty if none was found
	isUnknown bool   // the archive could not be searched
}

// findArchivedDead looks for one archived task that matches f.
func findArchivedDead(ctx context.Context, c *client.Client, f client.DeadFilter) archivedDead {
	matches := client.TaskFilter{States: []string{"DEAD"}, Queue: f.Queue, Error: f.Group}
	if f.Kind != nil {
		matches.Kind = *f.Kind
	}
	for _, err := range c.List(ctx, matches.String()+" archived=true") {
		if err != nil {
			return archivedDead{isUnknown: true}
		}
		return archivedDead{filter: matches.String()}
	}
	return archivedDead{}
}

// emptyText returns the message for a listing without rows.
func (d archivedDead) emptyText() string {
	if d.filter != "" || d.isUnknown {
		return "no matches outside the archive"
	}
	return "no dead tasks"
}

// report tells the user how to list the archived tasks, if there are any.
func (d archivedDead) report(a *app.App) {
	if d.filter != "" {
		a.Info("the archive has further dead tasks: taskraft task list --archived --filter %s", phrase.Quoted(d.filter))
	}
}
