package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// workerCommands has the command line of each SDK's worker.
var workerCommands = map[string][]string{
	"go":         {"bin/bench-collector-worker"},
	"python":     {".tools/frameworks/bin/python", "bench/collector/worker.py"},
	"typescript": {"node", "bench/collector/worker.mjs"},
}

type options struct {
	sdks             []string
	masters, rounds  int
	tasks, backlog   int
	taskraft, parent string
}

func main() {
	var o options
	sdks := flag.String("sdk", "go,python,typescript", "the SDKs to measure, by comma")
	flag.IntVar(&o.masters, "masters", 1, "the number of masters")
	flag.IntVar(&o.rounds, "rounds", 1, "how often everything is measured; the table has the medians")
	flag.IntVar(&o.tasks, "tasks", 10_000, "the tasks with single inserts, and the smaller backlog of the collector")
	flag.IntVar(&o.backlog, "backlog", 100_000, "the larger backlog of the collector")
	flag.StringVar(&o.taskraft, "taskraft", "bin/taskraft", "the taskraft binary")
	flag.StringVar(&o.parent, "data", ".data/bench-collector", "the directory for the servers' data")
	flag.Parse()
	o.sdks = strings.Split(*sdks, ",")
	if err := o.validate(); err != nil {
		fmt.Fprintln(os.Stderr, "bench-collector:", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := measureAll(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "bench-collector:", err)
		os.Exit(1)
	}
}

func (o options) validate() error {
	if flag.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	}
	for _, sdk := range o.sdks {
		if workerCommands[sdk] == nil {
			return fmt.Errorf("-sdk %q: want go, python or typescript", sdk)
		}
	}
	if o.masters < 1 || o.rounds < 1 || o.tasks < 1 || o.backlog < 1 {
		return errors.New("-masters, -rounds, -tasks and -backlog must be above 0")
	}
	return nil
}

// measureAll starts PostgreSQL, measures each SDK, and prints the table.
func measureAll(ctx context.Context, o options) (err error) {
	dir, _, err := localcluster.MakeRunDir(o.parent)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	postgresDir := filepath.Join(dir, "postgres")
	// PostgreSQL may run as another user.
	if err := errors.Join(os.Chmod(dir, 0o755), os.Mkdir(postgresDir, 0o755)); err != nil {
		return err
	}
	postgres, err := peer.StartPostgres(ctx, postgresDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, postgres.Stop()) }()

	loads := []load{{"single", o.tasks, 1}, {"collected", o.tasks, 8}, {"collected", o.backlog, 8}}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "SDK\tinserts\ttasks\trows per insert\tworker µs\tPostgreSQL µs\tmasters µs\ttotal µs\tof single\tworker peak MiB\t")
	for _, sdk := range o.sdks {
		medians, err := measureSDK(ctx, run{options: o, sdk: sdk, postgres: postgres}, loads, dir)
		if err != nil {
			return err
		}
		for i, got := range medians {
			fmt.Fprintf(table, "%s\t%s\t%d\t%.0f\t%.0f\t%.0f\t%.0f\t%.0f\t%.2f\t%d\t\n", sdk, loads[i].kind, loads[i].tasks, got.rowsPerInsert,
				microseconds(got.worker), microseconds(got.postgres), microseconds(got.masters), microseconds(got.total()),
				got.total().Seconds()/medians[0].total().Seconds(), got.peakBytes>>20)
		}
	}
	return table.Flush()
}

// measureSDK runs the loads by turns, so that a drift of the machine's speed affects all of them.
// For each load it returns the run with the median CPU time.
func measureSDK(ctx context.Context, template run, loads []load, dir string) ([]figures, error) {
	all := make([][]figures, len(loads))
	for round := 1; round <= template.rounds; round++ {
		for i, l := range loads {
			r := template
			r.load = l
			got, err := r.measure(ctx, dir)
			if err != nil {
				return nil, fmt.Errorf("measure %s, %s: %w", r.sdk, l.kind, err)
			}
			fmt.Fprintf(os.Stderr, "round %d, %s, %d tasks, %s: %.0f µs\n", round, r.sdk, l.tasks, l.kind, microseconds(got.total()))
			all[i] = append(all[i], got)
		}
	}
	var medians []figures
	for _, runs := range all {
		slices.SortFunc(runs, func(a, b figures) int { return cmp.Compare(a.total(), b.total()) })
		medians = append(medians, runs[len(runs)/2])
	}
	return medians, nil
}

func microseconds(d time.Duration) float64 { return d.Seconds() * 1e6 }
