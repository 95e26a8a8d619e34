package runs

import (
	"context"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// FirstTaskSpec returns the spec of the first task in a batch, or nil if it cannot be read.
func FirstTaskSpec(ctx context.Context, a *app.App, c *client.Client, first *taskraftv1.Batch) *taskraftv1.TaskSpec {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	t, _ := c.Get(ctx, first.GetFirstTask()) // the task may have been deleted
	return t.GetSpec()
}

// KeepsIdempotencyKey reports whether a run that has partly failed keeps its idempotency key after
// its outcome was reported, so that the same command line finds it again. That applies in three
// cases:
//   - The run was started with --resume.
//   - It was started by a client of feature level 5, which always resumes.
//   - It has no marks, because a client of feature level 6 found no room for them in its labels.
func KeepsIdempotencyKey(ctx context.Context, a *app.App, c *client.Client, first *taskraftv1.Batch) bool {
	labels := FirstTaskSpec(ctx, a, c, first).GetLabels()
	marks := ParseMarks(labels, first.GetName())
	return marks.Digest == "" && (marks.Line != "" || len(labels) == MaxLabels)
}

// IsPartlyDone reports whether a finished run has both work to resume and work that must not be repeated.
func IsPartlyDone(all *taskraftv1.Batch) bool {
	return all.GetSucceeded() > 0 && all.GetDead()+all.GetCancelled() > 0
}

// CloseRun cleans up after a run's outcome has been reported to the user. It resets a changed
// --jobs limit. It then calls [ReleaseRun] to free the run's idempotency key, unless the run has
// partly failed and must keep that key (see [KeepsIdempotencyKey]).
func CloseRun(ctx context.Context, a *app.App, c *client.Client, parts Parts, releaseResults bool) error {
	if err := RefreshParts(ctx, a, c, parts); err != nil {
		return err
	}
	ResetJobs(ctx, a, c, parts)
	if IsPartlyDone(parts.Sum()) && KeepsIdempotencyKey(ctx, a, c, parts[0]) {
		return nil
	}
	return ReleaseRun(ctx, a, c, parts, releaseResults)
}
