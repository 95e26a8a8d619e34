package queuecmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Command returns `taskraft queue`.
func Command(a *app.App) *cobra.Command {
	return a.Group("queue", "List, configure, pause, purge and delete queues",
		queueListCommand(a), queueGetCommand(a), queueKindsCommand(a), queueSetCommand(a),
		queuePauseCommand(a), queueResumeCommand(a), taskcmd.QueuePurgeCommand(a), queueDeleteCommand(a))
}

func newQueueList(a *app.App) *show.List[*taskraftv1.Queue] {
	now := time.Now()
	type Q = *taskraftv1.Queue
	number := func(head string, drop int, get func(Q) uint64) show.Column[Q] {
		return show.Column[Q]{Head: head, Right: true, Drop: drop, Cell: func(q Q) string { return strconv.FormatUint(get(q), 10) }}
	}
	return show.NewList(a.Printer(), "queues", Q.GetName, []show.Column[Q]{
		{Head: "QUEUE", Cell: Q.GetName},
		{Head: "HELD BY", Cell: heldBy, Tint: func(Q) int { return show.Yellow }},
		number("SCHEDULED", 2, Q.GetScheduled), number("READY", 0, Q.GetReady), number("RUNNING", 0, Q.GetRunning),
		app.Wide(number("STOPPING", 0, Q.GetStopping)), number("WANTED", 6, func(q Q) uint64 { return uint64(q.GetWanted()) }), number("SUCCEEDED", 3, Q.GetSucceeded),
		{
			Head: "DEAD", Right: true, Cell: func(q Q) string { return strconv.FormatUint(q.GetDead(), 10) },
			Tint: func(q Q) int { return min(int(q.GetDead()), 1) * show.Red },
		},
		number("CANCELLED", 4, Q.GetCancelled), number("SUBMITTED", 5, Q.GetSubmittedTotal), app.Wide(number("TRIMMED", 0, Q.GetTrimmedTotal)),
		{Head: "OLDEST READY", Right: true, Drop: 1, Cell: func(q Q) string { return phrase.Since(now, q.GetOldestReadyTime()) }},
		app.Wide(number("RETRYING", 0, func(q Q) uint64 { return q.GetScheduledFor().GetRetry() })),
	})
}

func queueListCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List queues with their counters", Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				queues, err := c.Queues(ctx)
				if err != nil {
					return err
				}
				return app.PrintList(a, newQueueList(a), queues, "no queues: a queue is created by its first task")
			})
		},
	})
}

func queueGetCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "get QUEUE [flags]", Short: "Show a queue's counters and settings",
		Rows: a.DataRows(), Args: app.QueueArgs("get", 1),
		Run: func(ctx context.Context, args []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				q, err := c.Queue(ctx, args[0])
				if err != nil {
					return err
				}
				return printQueue(a, q)
			})
		},
	})
}

func printQueue(a *app.App, q *taskraftv1.Queue) error {
	return a.Printer().PrintObject(q, q.GetName(), func(w io.Writer) error {
		list := newQueueList(a)
		if err := list.Add(q); err != nil {
			return err
		}
		if err := list.Close(); err != nil {
			return err
		}
		return show.Fields(w, slices.Concat(holdFields(q), scheduledFields(q), settingFields(q), removedRecordFields(q), unroutableTaskFields(q), blockedKeyFields(q))...)
	})
}

// scheduledFields counts a queue's SCHEDULED tasks by the reason why they wait, as label-value
// pairs for show.Fields.
func scheduledFields(q *taskraftv1.Queue) []string {
	var out []string
	for _, reason := range scheduled.Reasons {
		out = append(out, reason.Label, phrase.NonZero(reason.Count(q.GetScheduledFor())))
	}
	return out
}

// settingFields lists a queue's explicit settings, as label-value pairs for show.Fields.
func settingFields(q *taskraftv1.Queue) []string {
	s := q.GetSettings()
	var out []string
	add := func(set bool, name, value string) {
		if set {
			out = append(out, name, value)
		}
	}
	add(q.GetRetentionPaused(), "retention", "paused by a restore, until the queue or the cluster is resumed")
	add(s.GetTimeout() != nil, "default timeout", s.GetTimeout().AsDuration().String())
	add(s.GetStopGrace() != nil, "stop grace", s.GetStopGrace().AsDuration().String())
	add(s != nil && s.Priority != nil, "default priority", strconv.Itoa(int(s.GetPriority())))
	add(s != nil && s.MaxAttempts != nil, "default max attempts", strconv.Itoa(int(s.GetMaxAttempts())))
	add(s.GetBackoff() != nil, "default backoff", fmt.Sprintf("%s, at most %s", s.GetBackoff().GetBase().AsDuration(), s.GetBackoff().GetMax().AsDuration()))
	add(s.GetRetain() != nil, "default retain", s.GetRetain().AsDuration().String())
	add(s != nil && s.RetainCount != nil, "retain count", strconv.FormatUint(s.GetRetainCount(), 10))
	add(s != nil && s.RetainBytes != nil, "retain bytes", settings.FormatSize(int64(s.GetRetainBytes())))
	add(s.GetRetainDead() != nil, "retain dead", s.GetRetainDead().AsDuration().String())
	add(s != nil && s.RetainDeadCount != nil, "retain dead count", strconv.FormatUint(s.GetRetainDeadCount(), 10))
	add(s.GetArchive() != 0, "archive", strings.ToLower(strings.TrimPrefix(s.GetArchive().String(), "ARCHIVING_")))
	add(s != nil && s.ArchivePayloads != nil, "archive payloads", strconv.FormatBool(s.GetArchivePayloads()))
	add(s != nil && s.KeepOutput != nil, "keep output", settings.FormatSize(int64(s.GetKeepOutput())))
	add(s != nil && s.RetainDeadBytes != nil, "retain dead bytes", settings.FormatSize(int64(s.GetRetainDeadBytes())))
	add(s.GetIdempotencyWindow() != nil, "idempotency window", s.GetIdempotencyWindow().AsDuration().String())
	add(q.GetRequestIds() > 0, "idempotency keys", strconv.FormatUint(q.GetRequestIds(), 10))
	add(q.GetDeadEvictedTotal() > 0, "dead letters evicted", strconv.FormatUint(q.GetDeadEvictedTotal(), 10))
	add(s != nil && s.MaxRunning != nil, "max running", strconv.Itoa(int(s.GetMaxRunning())))
	add(s != nil && s.MaxRunningPerKey != nil, "max running per key", strconv.Itoa(int(s.GetMaxRunningPerKey())))
	rate := func(name string, r *taskraftv1.RateLimit) {
		add(r != nil, name, fmt.Sprintf("%s, burst %d", quantity.FormatRate(r.GetTokens(), r.GetPeriod().AsDuration()), r.GetBurst()))
	}
	rate("rate", s.GetRate())
	rate("rate per key", s.GetRatePerKey())
	add(s.GetOrdered() == taskraftv1.Ordering_ORDERING_ON, "ordered", "by concurrency key; a DEAD task lets the next one start")
	add(s.GetOrdered() == taskraftv1.Ordering_ORDERING_STRICT, "ordered", "strictly, by concurrency key; a DEAD task blocks its key")
	add(s.GetShare(), "share", "fair scheduling between concurrency keys")
	add(len(s.GetKeyLimits()) > 0, "key limits", weightsText(s.GetKeyLimits()))
	add(len(s.GetWeights()) > 0, "weights", weightsText(s.GetWeights()))
	add(s != nil && s.MaxTasks != nil, "max tasks", strconv.FormatUint(s.GetMaxTasks(), 10))
	add(s != nil && s.MaxBytes != nil, "max bytes", fmt.Sprintf("%s, %s in use", settings.FormatSize(int64(s.GetMaxBytes())), settings.FormatSize(int64(q.GetPayloadBytes()))))
	add(s.GetRequireSignalRole(), "signals", "only from tokens with the role signal or admin")
	add(s.GetKeepSteps(), "step results", "kept after a success")
	add(s.GetSelfFence(), "self fence", "attempts stop when their worker loses contact with the masters")
	add(s.GetAgeing() != nil, "ageing", s.GetAgeing().AsDuration().String()+" per priority level")
	return out
}

// weightsText formats the weights or limits of concurrency keys, the largest first.
func weightsText(weights map[string]uint32) string {
	keys, more := quantity.Heaviest(weights)
	var out []string
	for _, key := range keys {
		out = append(out, fmt.Sprintf("%s=%d", show.Clean(key), weights[key]))
	}
	if more > 0 {
		out = append(out, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(out, ", ")
}

// removedRecordFields lists how many records retention has removed for each cause, as a label-value pair
// for show.Fields.
func removedRecordFields(q *taskraftv1.Queue) []string {
	var counts []string
	for _, x := range []struct {
		what string
		n    uint64
	}{
		{"past their retain", q.GetTrimmedByAge()},
		{"above retain count", q.GetTrimmedByCount()},
		{"above retain bytes", q.GetTrimmedByBytes()},
		{"deleted", q.GetTrimmedByDeletion()},
	} {
		if x.n > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", x.n, x.what))
		}
	}
	if counts == nil {
		return nil
	}
	return []string{"records removed", strings.Join(counts, ", ")}
}
