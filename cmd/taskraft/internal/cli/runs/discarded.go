package runs

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/command/commandresult"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// discardReport warns about files that commands left in their private directories, and that were
// discarded instead of returned.
type discardReport struct {
	tasks            int    // the number of tasks with discarded files
	unreported       int    // the number of failed tasks whose last attempt has no result, as after a timeout
	outdatedWorkerID string // a worker that is too old to list discarded files
}

// add warns about a task's discarded files. hasFiles is true if the run transfers files.
func (r *discardReport) add(a *app.App, t *taskraftv1.Task, hasFiles bool) {
	if ended := t.GetEnded(); hasFiles && t.GetState() == taskraftv1.TaskState_DEAD && len(ended) > 0 && !commandresult.HasResult(ended[len(ended)-1]) {
		r.unreported++
		return
	}
	if t.GetSpec().GetKind() != taskarg.ProgramKind || len(t.GetResult()) == 0 {
		return
	}
	discarded := commandresult.ParseFiles(t.GetResult()).Discarded
	if discarded == nil && hasFiles {
		r.outdatedWorkerID = taskview.LastWorker(t)
	}
	if discarded == nil || discarded.Count == 0 {
		return
	}
	r.tasks++
	if r.tasks > maxListedFailures {
		return
	}
	names := strings.Join(discarded.Names, ", ")
	if more := discarded.Count - len(discarded.Names); more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	a.Warn("task %d: discarded %.2500s", t.GetId(), show.Clean(names))
}

// finish prints the totals.
func (r *discardReport) finish(a *app.App) {
	if r.tasks > 0 {
		a.Warn("%s created or changed files that did not come back: fetch results with --return, and write scratch files to $TMPDIR", phrase.Plural(r.tasks, "task"))
	}
	if r.unreported > 0 {
		a.Warn("discarded all files of %s that timed out or lost a worker", phrase.Plural(r.unreported, "task"))
	}
	if r.outdatedWorkerID != "" {
		a.Warn("worker %s is too old to name the files that it discards: it returns only the regular files of --return, after a success", show.Clean(r.outdatedWorkerID))
	}
}
