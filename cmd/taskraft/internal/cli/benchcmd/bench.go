package benchcmd

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/shape"
)

// queuesPerWorker is how many queues a worker can serve.
const queuesPerWorker = 64

// maxRetainCount is the highest --retain-count, and equals the number of tasks that a cluster
// retains by default. A higher count on a queue would raise the limit of the whole cluster. That
// change would outlast the benchmark, whose queues remain in a running cluster.
const maxRetainCount = 1_000_000

// benchFlags are the flags of `taskraft bench`.
type benchFlags struct {
	start, dataDir    string
	producers, batch  int
	workers, slots    int
	queues, keys      int
	payloadBytes      int64
	shape             string
	backlog           int
	duration, warmup  time.Duration
	leaderKillCount   int
	fastFailover      bool
	raftTiming        string
	logStore          string
	archive           string
	retainCount       int
	retainCountSet    bool
	idempotencyWindow time.Duration
}

func (f *benchFlags) rows() settings.Table {
	return settings.Table{
		{Flag: "start", Arg: "1|3|5", Value: settings.Text(&f.start, settings.OneOf("1", "3", "5")), Doc: "start this many masters as separate processes instead of using --masters"},
		{Flag: "data-dir", Arg: "DIR", Default: ".data", Value: settings.Path(&f.dataDir), Doc: "data directory for the started masters, on a real disk; removed afterwards"},
		{Flag: "producers", Arg: "N", Default: "64", Value: settings.Int(&f.producers, 1, 10_000, nil), Doc: "number of concurrent producers, each making one call at a time"},
		{Flag: "batch-size", Arg: "N", Default: "1", Value: settings.Int(&f.batch, 1, 1000, nil), Doc: "tasks per submit call"},
		{Flag: "workers", Arg: "N", Default: "4", Value: settings.Int(&f.workers, 1, 1000, nil), Doc: "number of workers, each with its own stream"},
		{Flag: "slots", Arg: "N", Default: "64", Value: settings.Int(&f.slots, 1, 1_000_000, nil), Doc: "total concurrency of all workers"},
		{Flag: "queues", Arg: "N", Default: "1", Value: settings.Int(&f.queues, 1, 1000*queuesPerWorker, nil), Doc: "spread the tasks over this many queues, at most 64 per worker"},
		{Flag: "keys", Arg: "N", Default: "0", Value: settings.Int(&f.keys, 0, 1_000_000, nil), Doc: "spread the tasks over this many concurrency keys, each limited to one running task; 0 for none"},
		{Flag: "payload-size", Arg: "SIZE", Default: "256", Value: settings.Size(&f.payloadBytes, 8, 1<<20), Doc: "payload size of each task", Example: "256"},
		{Flag: "shape", Arg: "SHAPE", Default: string(shape.Bare), Value: settings.Text(&f.shape, settings.OneOf(shape.Names()...)), Doc: "fields of each task: bare, kinds, ordinary, keyed or delayed"},
		{Flag: "archive", Arg: "WHICH", Among: app.ArchiveChoices, Value: settings.Text(&f.archive, settings.OneOf(app.ArchiveChoices...)), Doc: "which of the tasks are archived: all, failed or none (default: as in any new queue)"},
		{Flag: "retain-count", Arg: "N", Value: settings.Int(&f.retainCount, 0, maxRetainCount, &f.retainCountSet), Doc: "how many finished tasks each queue retains (default: as in any new queue)"},
		{Flag: "idempotency-window", Arg: "DURATION", Value: settings.Duration(&f.idempotencyWindow, time.Second, 24*time.Hour), Doc: "how long the keys of --shape keyed are kept (default: as in any new queue)", Example: "30m"},
		{Flag: "backlog", Arg: "N", Default: "0", Value: settings.Int(&f.backlog, 0, 100_000_000, nil), Doc: "maximum number of unfinished tasks; 0 for enough to keep all slots busy"},
		{Flag: "duration", Arg: "DURATION", Default: "10s", Value: settings.Duration(&f.duration, 100*time.Millisecond, 24*time.Hour), Doc: "how long to measure"},
		{Flag: "warmup", Arg: "DURATION", Default: "2s", Value: settings.Duration(&f.warmup, time.Millisecond, time.Hour), Doc: "how long to run before measuring"},
		{Flag: "kill-leader", Arg: "N", Value: settings.Int(&f.leaderKillCount, 0, 1000, nil), Doc: "with --start 3 or 5: kill the leader (kill -9) N times and measure each pause in completions"},
		{Flag: "observed-death", Default: "true", Value: settings.Switch(&f.fastFailover), Doc: "--observed-death for the started masters"},
		{Flag: "raft-timing", Arg: "default|lan|wan", Default: "default", Value: settings.Text(&f.raftTiming, settings.OneOf("default", "lan", "wan")), Doc: "--raft-timing for the started masters"},
		{Flag: "log-store", Arg: "wal|bolt", Default: "wal", Value: settings.Text(&f.logStore, settings.OneOf("wal", "bolt")), Doc: "--log-store for the started masters"},
	}
}

// Command returns `taskraft bench`.
func Command(a *app.App) *cobra.Command {
	f := new(benchFlags)
	return a.Command(app.Spec{
		Use: "bench [flags]", Short: "Benchmark throughput, latency and failover",
		Long: `Generate load on a running cluster (--masters), or on a temporary cluster of separate
processes with real fsync (--start 3). Producers submit no-op tasks, and workers in this
process complete them. A task counts as one lifecycle when its completion is confirmed. At
the end, every acknowledged task is checked against the confirmed completions.

--shape selects the fields that tasks have besides their payload:
  bare      none
  kinds     one of five kinds, at random
  ordinary  a kind, two labels and a trace, as in most applications
  keyed     ordinary, with an idempotency key
  delayed   ordinary, due within 30 days; only the submits are measured`,
		Example: `  taskraft bench --start 3 --producers 64 --batch-size 1 --slots 64
  taskraft bench --start 3 --producers 8 --batch-size 500 --slots 2000
  taskraft bench --start 3 --shape ordinary
  taskraft bench --start 3 --kill-leader 20 -o json`,
		Rows: slices.Concat(f.rows(), a.Config.OutputRows(), a.Config.MastersRows()),
		Check: func() []settings.Problem {
			var out []settings.Problem
			if f.leaderKillCount > 0 && f.start != "3" && f.start != "5" {
				out = append(out, settings.Problem{Where: "--kill-leader", Problem: "requires a cluster that the benchmark starts and that can survive losing its leader", Want: "--start 3 or --start 5", Do: "add --start 3"})
			}
			out = append(out, f.shapeProblems()...)
			if f.slots > 0 && f.workers > f.slots {
				out = append(out, settings.Problem{Where: "--slots", Problem: "fewer slots than workers", Got: fmt.Sprint(f.slots), Want: fmt.Sprintf("%d or more", f.workers), Do: "raise --slots or lower --workers"})
			}
			if f.workers > 0 && f.queues > queuesPerWorker*f.workers {
				out = append(out, settings.Problem{Where: "--queues", Problem: "more queues than the workers can serve", Got: fmt.Sprint(f.queues), Want: fmt.Sprintf("%d or fewer", queuesPerWorker*f.workers), Do: "raise --workers or lower --queues"})
			}
			return out
		},
		Run: func(ctx context.Context, _ []string) error { return runBench(ctx, a, f) },
	})
}

// shapeProblems validates --shape, which selects the fields of the generated tasks. It rejects
// values that would leave state behind in a running cluster, or that do not work with
// --kill-leader.
func (f *benchFlags) shapeProblems() []settings.Problem {
	problem := settings.Problem{Where: "--shape", Got: f.shape, Want: "bare, kinds or ordinary", Do: "use --start 3 instead of --masters"}
	switch s := shape.Shape(f.shape); {
	case s == shape.Keyed && f.start == "":
		problem.Problem = "would leave its idempotency keys in the cluster for a day"
	case s == shape.Delayed && f.start == "":
		problem.Problem = "would leave its tasks in the cluster for up to 30 days"
	case s == shape.Delayed && f.leaderKillCount > 0:
		problem.Problem = "completes no tasks, so --kill-leader has no pause to measure"
		problem.Want = "bare, kinds, ordinary or keyed"
		problem.Do = "choose another shape"
	default:
		return nil
	}
	return []settings.Problem{problem}
}

// queueSettings returns the settings for the benchmark's queues, and whether any flag has set one.
func (f *benchFlags) queueSettings() (set client.QueueSettings, anySet bool) {
	set.Archive = client.Archiving(slices.Index(app.ArchiveChoices, f.archive) + 1)
	set.IdempotencyWindow = f.idempotencyWindow
	if f.retainCountSet {
		set.RetainCount = new(uint64(f.retainCount))
	}
	return set, f.archive != "" || f.idempotencyWindow != 0 || f.retainCountSet
}

func runBench(ctx context.Context, a *app.App, f *benchFlags) error {
	ctx, stop := app.Interruptible(ctx)
	defer stop()
	b := &benchRun{app: a, flags: f, masters: a.Config.Masters}
	defer b.close()
	if f.start != "" {
		if err := b.startCluster(ctx); err != nil {
			return err
		}
	} else if err := b.checkReachable(ctx); err != nil {
		return err
	}
	caller, err := a.Caller.ClientConfig(b.masters)
	if err != nil {
		return err
	}
	cfg := loadgen.Config{
		Masters: b.masters, Caller: caller, Producers: f.producers, Batch: f.batch, Workers: f.workers, Slots: f.slots, Queues: f.queues, Keys: f.keys,
		Payload: int(f.payloadBytes), Shape: shape.Shape(f.shape), Backlog: f.backlog, Warmup: f.warmup, Duration: f.duration,
		Progress: b.printProgress, Logger: slog.New(slog.DiscardHandler),
		During: func(ctx context.Context, gaps *loadgen.Gaps) error { return b.measure(ctx, gaps) },
	}
	if set, anySet := f.queueSettings(); anySet {
		cfg.Prepare = func(ctx context.Context, c *client.Client, queue string) error {
			_, err := c.UpdateQueue(ctx, queue, set)
			return err
		}
	}
	report, err := loadgen.Run(ctx, cfg)
	if err != nil {
		if ctx.Err() != nil {
			return exit.Silent(exit.Interrupted)
		}
		return b.printMasterLogs(err)
	}
	return b.printReport(report)
}
