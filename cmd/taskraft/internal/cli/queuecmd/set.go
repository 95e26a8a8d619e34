package queuecmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
)

// queueFlags holds the flags of `queue set`. Each hasX field records that a flag was set, because
// its zero value is a valid setting.
type queueFlags struct {
	deadLetterLoss app.DeadLetterLossFlags

	baseSettings                                client.QueueSettings
	priority                                    int32
	backoff                                     []time.Duration
	retainCount                                 uint64
	retainBytes                                 int64
	rate                                        client.RateLimit
	burst                                       uint32
	hasPriority, hasRetainCount, hasRetainBytes bool
	maxTasks                                    uint64
	maxBytes                                    int64
	hasMaxTasks, hasMaxBytes                    bool
	hasSelfFence, hasShare                      bool
	keepSteps, hasKeepSteps                     bool
	signalRole, hasSignalRole                   bool
	keyLimits                                   []string
	weights                                     map[string]string
	ratePerKey                                  client.RateLimit
	burstPerKey                                 uint32
	deadCount                                   uint64
	deadBytes                                   int64
	hasDeadCount, hasDeadBytes                  bool
	orderingMode                                string
	keepOutput                                  int64
	hasKeepOutput                               bool
	archive                                     string
	archivePayloads, hasArchivePayloads         bool
	unset                                       []string
}

// settingNames lists the values that --unset accepts.
var settingNames = []string{
	"priority", "timeout", "max-attempts", "backoff", "retain", "retain-count", "retain-bytes",
	"retain-dead", "retain-dead-count", "retain-dead-bytes", "keep-output", "archive", "archive-payloads",
	"max-running", "max-running-per-key", "rate", "ageing", "max-tasks", "max-bytes", "self-fence",
	"share", "weights", "rate-per-key", "require-signal-role", "keep-steps", "key-limits", "ordered", "idempotency-window",
	"stop-grace",
}

func (f *queueFlags) rows() settings.Table {
	const year = 365 * 24 * time.Hour
	return settings.Table{
		{Flag: "priority", Arg: "N", Value: settings.Int(&f.priority, tasklimit.MinPriority, tasklimit.MaxPriority, &f.hasPriority), Doc: "default task priority; higher runs first"},
		{Flag: "timeout", Arg: "DURATION", Value: settings.Duration(&f.baseSettings.Timeout, tasklimit.MinTimeout, tasklimit.MaxTimeout), Doc: "default timeout for each attempt"},
		{Flag: "stop-grace", Arg: "DURATION", Value: settings.Duration(&f.baseSettings.StopGrace, time.Second, 24*time.Hour), Doc: "how long a retry waits for a handler that keeps running after its timeout or cancellation (default until it returns or hangs, at most 1h)", Example: "2h"},
		{Flag: "max-attempts", Arg: "N", Value: settings.Int(&f.baseSettings.MaxAttempts, tasklimit.MinMaxAttempts, tasklimit.MaxMaxAttempts, nil), Doc: "default number of attempts before a task is DEAD"},
		{Flag: "backoff", Arg: "BASE,MAX", List: true, Value: app.BackoffValue(&f.backoff), Doc: "default retry delay: exponential backoff from BASE up to MAX, with jitter", Example: "1s,10m"},
		{Flag: "retain", Arg: "DURATION", Value: settings.Duration(&f.baseSettings.Retain, tasklimit.MinRetain, tasklimit.MaxRetain), Doc: "how long to keep finished task records (default 24h); a longer period applies to existing tasks too; --retain-count and --retain-bytes can remove them sooner"},
		{Flag: "retain-count", Arg: "N", Value: settings.Int(&f.retainCount, 0, 1<<40, &f.hasRetainCount), Doc: "maximum number of finished task records (default 100000)"},
		{Flag: "retain-bytes", Arg: "SIZE", Value: trackedSize(&f.retainBytes, &f.hasRetainBytes), Doc: "maximum total size of finished tasks, with their large values (default 64MiB without them)", Example: "64MiB"},
		{Flag: "retain-dead", Arg: "DURATION", Value: settings.Duration(&f.baseSettings.RetainDead, time.Second, year), Doc: "how long dead letters are kept (default 14d, or --retain if that is longer); successes never evict them"},
		{Flag: "retain-dead-count", Arg: "N", Value: settings.Int(&f.deadCount, 0, 1<<40, &f.hasDeadCount), Doc: "maximum number of dead letters that are kept (default 100000, or --retain-count if that is higher)"},
		{Flag: "retain-dead-bytes", Arg: "SIZE", Value: trackedSize(&f.deadBytes, &f.hasDeadBytes), Doc: "maximum total size of the dead letters that are kept, with their large values (default 64MiB without them, or --retain-bytes if that is higher)", Example: "64MiB"},
		{Flag: "idempotency-window", Arg: "DURATION", Value: settings.Duration(&f.baseSettings.IdempotencyWindow, time.Second, year), Doc: "how long idempotency keys (--request-id) are kept, also those already stored (default 24h)", Example: "30m"},
		{Flag: "archive", Arg: "WHICH", Among: app.ArchiveChoices, Value: settings.Text(&f.archive, settings.OneOf(app.ArchiveChoices...)), Doc: "which tasks are archived when retention removes them: all, failed or none (by default all, but a retention period that you set also applies in the archive, and one of 24h or less keeps tasks out of it)"},
		{Flag: "archive-payloads", Value: settings.OptionalSwitch(&f.archivePayloads, &f.hasArchivePayloads), Doc: "with =false, archive tasks without their payloads, results and steps"},
		{Flag: "keep-output", Arg: "SIZE", Value: trackedValue{settings.Size(&f.keepOutput, 0, 1<<30), &f.hasKeepOutput}, Doc: "how much of each attempt's output is stored while the archive is on, besides its last 64KiB; 0B stores none (default 1MiB)", Example: "16MiB"},
		{Flag: "max-running", Arg: "N", Value: settings.Int(&f.baseSettings.MaxRunning, 1, 1_000_000, nil), Doc: "concurrency limit: maximum number of running tasks across all workers"},
		{Flag: "max-running-per-key", Arg: "N", Value: settings.Int(&f.baseSettings.MaxRunningPerKey, 1, 1_000_000, nil), Doc: "concurrency limit for each concurrency key (default 1)"},
		{Flag: "ordered", Value: settings.SwitchOrMode(&f.orderingMode, "strict"), Doc: "run the tasks of each concurrency key in order (FIFO), also across retries; with --ordered=strict a DEAD task blocks its key until it is retried or deleted"},
		{Flag: "rate", Arg: "N/PERIOD", Value: app.RateValue(&f.rate), Doc: "rate limit: maximum number of attempts started per period, across all workers", Example: "100/s"},
		{Flag: "burst", Arg: "N", Value: settings.Int(&f.burst, 1, 1_000_000, nil), Doc: "with --rate: number of attempts that can start together (default 1)"},
		{Flag: "ageing", Arg: "DURATION", Value: settings.Duration(&f.baseSettings.Ageing, time.Millisecond, year), Doc: "raise a task's priority by one level each time it has waited this long", Example: "1m"},
		{Flag: "share", Value: settings.OptionalSwitch(&f.baseSettings.Share, &f.hasShare), Doc: "fair scheduling: serve concurrency keys round-robin, regardless of their backlog"},
		{Flag: "key-limit", Arg: "KEY=N", List: true, Whole: true, Value: settings.List(&f.keyLimits, nil), Doc: "concurrency limit of one key, in place of --max-running-per-key; may be repeated; 0 removes it", Example: "tenant-7=20"},
		{Flag: "weight", Arg: "KEY=N", List: true, Value: settings.Pairs(&f.weights, 1000), Doc: "with --share: relative weight of a concurrency key; may be repeated; 1 resets it", Example: "tenant-7=3"},
		{Flag: "rate-per-key", Arg: "N/PERIOD", Value: app.RateValue(&f.ratePerKey), Doc: "rate limit for each concurrency key", Example: "10/s"},
		{Flag: "burst-per-key", Arg: "N", Value: settings.Int(&f.burstPerKey, 1, 1_000_000, nil), Doc: "with --rate-per-key: number of attempts per key that can start together (default 1)"},
		{Flag: "max-tasks", Arg: "N", Value: settings.Int(&f.maxTasks, 0, 1<<40, &f.hasMaxTasks), Doc: "maximum number of unfinished tasks; further submits are rejected"},
		{Flag: "max-bytes", Arg: "SIZE", Value: trackedSize(&f.maxBytes, &f.hasMaxBytes), Doc: "maximum total size of unfinished tasks: payloads, steps, signals and waiting follow-ups", Example: "64MiB"},
		{Flag: "self-fence", Value: settings.OptionalSwitch(&f.baseSettings.SelfFence, &f.hasSelfFence), Doc: "stop attempts on a worker that has lost contact with the masters, before their tasks are reassigned"},
		{Flag: "require-signal-role", Value: settings.OptionalSwitch(&f.signalRole, &f.hasSignalRole), Doc: "accept signals only from tokens with the role signal or admin, so that a submitter cannot approve their own task"},
		{Flag: "keep-steps", Value: settings.OptionalSwitch(&f.keepSteps, &f.hasKeepSteps), Doc: "keep the results of a workflow's steps after it has succeeded"},
		{Flag: "unset", Arg: "NAME,...", List: true, Among: settingNames, Value: settings.List(&f.unset, settings.OneOf(settingNames...)), Doc: "reset these settings to their defaults: " + strings.Join(settingNames, ", ")},
	}
}

// trackedValue wraps a flag's value, and records whether the flag was set.
type trackedValue struct {
	settings.Value
	isSet *bool
}

func (s trackedValue) Set(texts []string) error {
	*s.isSet = true
	return s.Value.Set(texts)
}

func trackedSize(p *int64, isSet *bool) settings.Value {
	return trackedValue{settings.Size(p, 0, 1<<40), isSet}
}

func queueSetCommand(a *app.App) *cobra.Command {
	f := new(queueFlags)
	rows := f.rows()
	return a.Command(app.Spec{
		Use: "set QUEUE [flags]", Short: "Set a queue's rate limits, concurrency limits and task defaults",
		Long: `Set a queue's limits and the default options for its tasks. Settings that you do not name
are left unchanged. The queue is created if it does not exist.`,
		Example: `  taskraft queue set mail --timeout 30s --max-attempts 10
  taskraft queue set mail --max-running 20 --rate 100/s --burst 20
  taskraft queue set mail --unset timeout,rate
  taskraft queue set ledger --ordered=strict
  taskraft queue set imports --share --weight tenant-7=3 --rate-per-key 10/s`,
		Rows: slices.Concat(rows, f.deadLetterLoss.Rows(), a.DataRows()), Args: app.NameArgs("QUEUE", "queue", "taskraft queue set mail --max-running 20", "taskraft queue list", 1),
		Check: func() []settings.Problem {
			if !rows.AnySetByFlag() {
				return []settings.Problem{{Where: "queue set", Problem: "nothing is set", Want: "at least one setting", Do: "for example --max-running 20"}}
			}
			return f.check()
		},
		Run: func(ctx context.Context, args []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				preview := func(ctx context.Context) (uint64, error) { return c.PreviewUpdateQueue(ctx, args[0], f.settings()) }
				if proceed, err := a.ConfirmDeadLetterLoss(ctx, f.deadLetterLoss, "in queue "+args[0], preview); !proceed {
					return err
				}
				ctx, cancel := a.CallContext(ctx)
				defer cancel()
				q, err := c.UpdateQueue(ctx, args[0], f.settings())
				if err != nil {
					return err
				}
				return printQueue(a, q)
			})
		},
	})
}

func (f *queueFlags) check() (problems []settings.Problem) {
	addBurstWithoutRate := func(burst, rate string) {
		problems = append(problems, settings.Problem{Where: burst, Problem: "given without " + rate, Want: "both: a rate limit is set as a whole", Do: "add " + rate})
	}
	if f.burst != 0 && f.rate.Tokens == 0 {
		addBurstWithoutRate("--burst", "--rate")
	}
	if f.burstPerKey != 0 && f.ratePerKey.Tokens == 0 {
		addBurstWithoutRate("--burst-per-key", "--rate-per-key")
	}
	f.baseSettings.KeyLimits = make(map[string]uint32, len(f.keyLimits))
	for _, text := range f.keyLimits {
		var n uint32
		i := strings.LastIndexByte(text, '=') // the key itself may contain "="
		if i < 1 || settings.Int(&n, 0, 1<<30, nil).Set([]string{text[i+1:]}) != nil {
			problems = append(problems, settings.Problem{Where: "--key-limit", Problem: "not a limit", Got: phrase.Quoted(text), Want: "KEY=N with N from 0"})
			continue
		}
		f.baseSettings.KeyLimits[text[:i]] = n
	}
	f.baseSettings.Weights = make(map[string]uint32, len(f.weights))
	for key, text := range f.weights {
		var n uint32
		if err := settings.Int(&n, 1, 1000, nil).Set([]string{text}); err != nil {
			problems = append(problems, settings.Problem{Where: "--weight", Problem: "not a weight", Got: phrase.Quoted(key + "=" + text), Want: "KEY=N with N from 1 to 1000"})
		}
		f.baseSettings.Weights[key] = n
	}
	return problems
}

// settings converts the flags to the queue settings that they change.
func (f *queueFlags) settings() client.QueueSettings {
	s := f.baseSettings
	if f.hasPriority {
		s.Priority = &f.priority
	}
	s.Ordered = map[string]client.Ordering{"off": client.Unordered, "on": client.Ordered, "strict": client.OrderedStrictly}[f.orderingMode]
	s.NoShare = f.hasShare && !s.Share
	s.NoSelfFence = f.hasSelfFence && !s.SelfFence
	if f.hasKeepSteps {
		s.KeepSteps = &f.keepSteps
	}
	if f.hasSignalRole {
		s.RequireSignalRole = &f.signalRole
	}
	s.Archive = client.Archiving(slices.Index(app.ArchiveChoices, f.archive) + 1)
	if f.hasArchivePayloads {
		s.ArchivePayloads = &f.archivePayloads
	}
	if f.hasRetainCount {
		s.RetainCount = &f.retainCount
	}
	if f.hasRetainBytes {
		bytes := uint64(f.retainBytes)
		s.RetainBytes = &bytes
	}
	if f.hasDeadCount {
		s.RetainDeadCount = &f.deadCount
	}
	if f.hasDeadBytes {
		s.RetainDeadBytes = new(uint64(f.deadBytes))
	}
	if f.hasKeepOutput {
		s.KeepOutput = new(uint64(f.keepOutput))
	}
	if f.hasMaxTasks {
		s.MaxTasks = &f.maxTasks
	}
	if f.hasMaxBytes {
		bytes := uint64(f.maxBytes)
		s.MaxBytes = &bytes
	}
	if pair := slices.Concat(f.backoff, []time.Duration{0, 0}); len(f.backoff) > 0 {
		s.BackoffBase, s.BackoffMax = pair[0], pair[1]
	}
	if f.rate.Tokens != 0 {
		s.Rate = &client.RateLimit{Tokens: f.rate.Tokens, Period: f.rate.Period, Burst: f.burst}
	}
	if f.ratePerKey.Tokens != 0 {
		s.RatePerKey = &client.RateLimit{Tokens: f.ratePerKey.Tokens, Period: f.ratePerKey.Period, Burst: f.burstPerKey}
	}
	for _, name := range f.unset {
		s.Unset = append(s.Unset, strings.ReplaceAll(name, "-", "_"))
	}
	return s
}
