package batchcmd

import (
	"context"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The labels by which a run finds earlier runs.
const (
	// LineLabel has the digest of the command line without its inputs.
	LineLabel = "run-line"
	// DigestLabel has the digest of all commands, unless the run began with --resume.
	DigestLabel = "run-digest"
)

// MaxLabels is the masters' limit for the labels of a task.
const MaxLabels = 16

// FirstTaskSpec returns the options of a run's first task, or nil if they cannot be read.
func FirstTaskSpec(ctx context.Context, a *app.App, c *client.Client, first *taskraftv1.Batch) *taskraftv1.TaskSpec {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	t, _ := c.Get(ctx, first.GetFirstTask()) // it may have been deleted
	return t.GetSpec()
}

// KeepsIdempotencyKey reports whether a run keeps its idempotency key for as long as it is partly done. Such a run began with --resume,
// or with a client of feature level 5, which always resumes, or it has no room for the labels.
func KeepsIdempotencyKey(ctx context.Context, a *app.App, c *client.Client, first *taskraftv1.Batch) bool {
	labels := FirstTaskSpec(ctx, a, c, first).GetLabels()
	return labels[DigestLabel] == "" && (labels[LineLabel] != "" || len(labels) == MaxLabels)
}

// IsPartlyDone reports whether a finished run has both work to resume and work that must not be repeated.
func IsPartlyDone(all *taskraftv1.Batch) bool {
	return all.GetSucceeded() > 0 && all.GetDead()+all.GetCancelled() > 0
}

// CloseRun follows the report of a run's end, and releases it as [ReleaseRun] does, unless it [KeepsIdempotencyKey].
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
