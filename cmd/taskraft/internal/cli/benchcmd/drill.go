package benchcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/verify/checker"
)

const (
	drillMasters = "3"
	drillWarmup  = 2 * time.Second
	drillWorkers = 4
	// maxDrillHistories limits the number of tasks whose history a drill records, to bound its
	// memory.
	maxDrillHistories = 1 << 18
)

// drillFlags are the flags of `taskraft drill kill-leader` and `freeze-leader`.
type drillFlags struct {
	count            int
	faultCommand     string // the shell command that kills or freezes the leader of a running cluster
	thawCommand      string
	freeze           bool
	producers, slots int
	bench            benchFlags // configures the cluster that the drill starts
}

// DrillCommand returns `taskraft drill`.
func DrillCommand(a *app.App) *cobra.Command {
	return a.Group("drill", "Test failover by injecting faults into a cluster", drillKillLeaderCommand(a), drillFreezeLeaderCommand(a))
}

// drillRows returns the flags that all drills share, together with the extra flags of one drill.
func drillRows(a *app.App, f *drillFlags, verb string, extra settings.Table) settings.Table {
	masters := a.Config.MastersRows()
	masters[0].Default, masters[0].Doc = "", "gRPC addresses of a running cluster to test (default three temporary masters)"
	localClusterRows := settings.Table{}
	for _, r := range f.bench.rows() {
		if r.Flag == "data-dir" || r.Flag == "observed-death" || r.Flag == "raft-timing" || r.Flag == "log-store" {
			localClusterRows = append(localClusterRows, r)
		}
	}
	return slices.Concat(settings.Table{
		{Flag: "count", Arg: "N", Default: "10", Value: settings.Int(&f.count, 1, 1000, nil), Doc: "number of times to " + verb + " the leader"},
		{Flag: "producers", Arg: "N", Default: "64", Value: settings.Int(&f.producers, 1, 10_000, nil), Doc: "number of concurrent producers, each making one call at a time"},
		{Flag: "slots", Arg: "N", Default: "64", Value: settings.Int(&f.slots, drillWorkers, 1_000_000, nil), Doc: fmt.Sprintf("total concurrency of the %d workers", drillWorkers)},
	}, extra, masters, localClusterRows, a.Config.OutputRows())
}

func drillKillLeaderCommand(a *app.App) *cobra.Command {
	f := new(drillFlags)
	return a.Command(app.Spec{
		Use: "kill-leader [flags]", Short: "Kill the leader repeatedly under load, and check that nothing is lost",
		Long: `Generate load on a cluster and kill its leader (kill -9) N times. For each kill, the drill
measures the longest pause between two confirmed completions.

At the end, every acknowledged task is checked against the confirmed completions. The
histories of up to 262,144 tasks (a sample, if there are more) are also checked step by
step: each submit created one task, no response was older than an earlier one, fencing
tokens only increased, only one execution counted, and the outcome matches what the masters
now report. The exit code is 1 if a task was lost or completed twice, or if any of these
checks fails.

Without --masters, the drill starts three temporary masters as processes with real fsync.
With --masters, it tests a running cluster: --kill-command must kill the leader, and the
leader's supervisor must restart it.`,
		Example: `  taskraft drill kill-leader --count 50
  taskraft drill kill-leader --count 5 --masters n1:7400,n2:7400,n3:7400 \
    --kill-command 'ssh "$TASKRAFT_LEADER" systemctl kill -s KILL taskraft'`,
		Rows: drillRows(a, f, "kill", settings.Table{
			{Flag: "kill-command", Arg: "COMMAND", Whole: true, Bytes: true, Value: settings.Text(&f.faultCommand, nil), Doc: "with --masters: shell command that kills the master named $TASKRAFT_LEADER at $TASKRAFT_LEADER_GRPC"},
		}),
		Check: func() []settings.Problem { return f.checkKill(len(a.Config.Masters) > 0) },
		Run:   func(ctx context.Context, _ []string) error { return runDrill(ctx, a, f) },
	})
}

func (f *drillFlags) checkKill(existingCluster bool) []settings.Problem {
	switch {
	case existingCluster && f.faultCommand == "":
		return []settings.Problem{{Where: "--kill-command", Problem: "missing: a command is needed to kill the leader of a running cluster", Want: "a shell command", Do: "see the example in --help, or remove --masters"}}
	case !existingCluster && f.faultCommand != "":
		return []settings.Problem{{Where: "--kill-command", Problem: "only for a running cluster", Do: "add --masters"}}
	}
	return nil
}

func runDrill(ctx context.Context, a *app.App, f *drillFlags) error {
	ctx, stop := app.Interruptible(ctx)
	defer stop()
	f.bench.start, f.bench.leaderKillCount = drillMasters, f.count
	b := &benchRun{app: a, flags: &f.bench, masters: a.Config.Masters, freeze: f.freeze}
	defer b.close()
	if len(b.masters) > 0 {
		if err := b.checkReachable(ctx); err != nil {
			return err
		}
		b.findTarget = func(ctx context.Context) (*faultTarget, error) { return remoteTarget(ctx, a, b.masters, f) }
	} else if err := b.startCluster(ctx); err != nil {
		return err
	}
	caller, err := a.Caller.ClientConfig(b.masters)
	if err != nil {
		return err
	}
	report, err := loadgen.Run(ctx, loadgen.Config{
		Masters: b.masters, Caller: caller, Producers: f.producers, Batch: 1, Workers: drillWorkers, Slots: f.slots,
		Payload: 256, Warmup: drillWarmup, Follow: maxDrillHistories, Logger: slog.New(slog.DiscardHandler),
		During: func(ctx context.Context, gaps *loadgen.Gaps) error { return b.measure(ctx, gaps) },
	})
	if err != nil {
		if ctx.Err() != nil {
			return exit.Silent(exit.Interrupted)
		}
		return b.printMasterLogs(err)
	}
	v := b.drillView(report)
	v.checkHistory(b.faults, report.History)
	if err := a.Printer().PrintObject(v, strconv.FormatFloat(v.GapP50, 'f', -1, 64), v.describe); err != nil {
		return err
	}
	err = b.checkReport(report)
	if err == nil {
		err = v.violationError()
	}
	if err != nil {
		b.keepData()
	}
	return err
}

// violationError returns an error if the checker found any violation.
func (v *drillView) violationError() error {
	n := len(v.Violations)
	if n == 0 {
		return nil
	}
	return exit.With(exit.Error, "keep this output and the masters' data directories, and report this as a bug",
		"%s, the first: %s: this must never happen", phrase.Plural(n, "violation"), v.Violations[0])
}

// drillView is the output of a drill with `-o json`.
type drillView struct {
	Fault                string    `json:"fault"` // kill or freeze
	Kills                int       `json:"kills"` // how often the fault was injected
	GapP50               float64   `json:"gap_p50_ms"`
	GapP99               float64   `json:"gap_p99_ms"`
	GapMax               float64   `json:"gap_max_ms"`
	Lost                 int       `json:"lost"`
	DuplicateCompletions uint64    `json:"duplicate_completions"`
	Acknowledged         uint64    `json:"acknowledged"`
	Uncertain            uint64    `json:"uncertain"`
	SubmitErrors         uint64    `json:"submit_errors"`
	LifecyclesPerSecond  float64   `json:"lifecycles_per_second"`
	Seconds              float64   `json:"seconds"`
	FileSystem           string    `json:"file_system,omitempty"`
	Gaps                 []float64 `json:"gaps_ms"`
	Checked              int       `json:"checked"`    // acknowledged tasks whose history was checked
	Violations           []string  `json:"violations"` // violations of the invariants in docs/internals/invariants.md
}

// checkHistory runs the history checker, and stores its results in v.
func (v *drillView) checkHistory(faults []checker.Fault, h *checker.History) {
	h.Faults = faults
	r := checker.Check(h, checker.Floor{"acknowledged": 1, "confirmed": 1, "answer with an index": 1, "fault": v.Kills})
	v.Checked, v.Violations = r.Counts["acknowledged"], []string{}
	for _, f := range r.Findings {
		v.Violations = append(v.Violations, f.ID+": "+f.Text)
	}
}

func (b *benchRun) drillView(r *loadgen.Report) *drillView {
	v := &drillView{
		Fault: b.faultName(), Kills: len(b.gaps), Lost: r.Lost, DuplicateCompletions: r.Duplicates, Acknowledged: r.Acknowledged,
		Uncertain: r.Uncertain, SubmitErrors: r.Errors, LifecyclesPerSecond: perSecond(r.Completed, r.Elapsed),
		Seconds: seconds(r.Elapsed), FileSystem: b.fs,
	}
	for _, g := range b.gaps {
		v.Gaps = append(v.Gaps, millis(g))
	}
	v.GapP50 = millis(percentile(b.gaps, 50))
	v.GapP99 = millis(percentile(b.gaps, 99))
	v.GapMax = millis(percentile(b.gaps, 100))
	return v
}

// percentile returns the nearest-rank percentile: the smallest duration that at least p percent of
// the values do not exceed.
func percentile(all []time.Duration, p int) time.Duration {
	if len(all) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(all))
	return sorted[max((len(sorted)*p+99)/100, 1)-1]
}

func (v *drillView) describe(w io.Writer) error {
	all := make([]string, len(v.Gaps))
	for i, g := range v.Gaps {
		all[i] = strconv.FormatFloat(g, 'f', 0, 64)
	}
	label, method := "leader killed", " with kill -9"
	if v.Fault == "freeze" {
		label, method = "leader frozen", ""
	}
	return show.Fields(w,
		label, fmt.Sprintf("%d times%s, in %.0f s", v.Kills, method, v.Seconds),
		"gap in completions", fmt.Sprintf("p50 %.1f ms, p99 %.1f ms, max %.1f ms", v.GapP50, v.GapP99, v.GapMax),
		"gaps, ms", strings.Join(all, " "),
		"load", fmt.Sprintf("%.0f lifecycles/s", v.LifecyclesPerSecond),
		"lost", fmt.Sprintf("%d of %d acknowledged", v.Lost, v.Acknowledged),
		"duplicates", fmt.Sprint(v.DuplicateCompletions),
		"judged", fmt.Sprintf("%d histories: %s", v.Checked, cmp.Or(strings.Join(v.Violations, "; "), "everything holds")),
	)
}
