package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	defaultPayloadBytes = 256
	// startTimeout is how long new masters may take to elect a leader.
	startTimeout = 30 * time.Second
)

// bench holds the options and the collected figures of one run of this command.
type bench struct {
	options
	startTime time.Time
	step      string
	keyFile   string // path of a cluster key, for the steps with TLS
	storage   string
	figures   []figure
	// failedTrials are reported at the end, so that one shape that exceeds a limit does not discard
	// the figures of the others.
	failedTrials []error
	preloaded    bool // the steps that share a backlog have run
}

func (b *bench) logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%5.1f s  %-10s %s\n", time.Since(b.startTime).Seconds(), b.step, fmt.Sprintf(format, args...))
}

// reportFigure records and prints one figure of the current step.
func (b *bench) reportFigure(what string, value float64, unit string) {
	b.reportWithTarget(what, value, unit, target{})
}

// reportWithTarget records and prints a figure that has a target. Only a full run must meet the
// target.
func (b *bench) reportWithTarget(what string, value float64, unit string, want target) {
	b.addFigure(b.step, what, value, unit, want)
	b.logf("%s: %s %s", what, formatNumber(value), unit)
}

// addFigure records a figure of any step without printing it.
func (b *bench) addFigure(step, what string, value float64, unit string, want target) {
	f := figure{Step: step, What: what, Value: value, Unit: unit, Short: b.short, Time: time.Now().UTC().Truncate(time.Second), Command: b.command}
	if want != (target{}) {
		f.Target, f.Met = want.String(), new(want.isMetBy(value))
	}
	b.figures = append(b.figures, f)
}

// withCluster starts a cluster of n masters, calls use, and removes the cluster.
func (b *bench) withCluster(ctx context.Context, n int, args []string, use func(context.Context, *localcluster.Cluster) error) error {
	return b.withKeyedCluster(ctx, n, "", args, use)
}

// withKeyedCluster is withCluster with the cluster key in keyFile. An empty keyFile means no key.
func (b *bench) withKeyedCluster(ctx context.Context, n int, keyFile string, args []string, use func(context.Context, *localcluster.Cluster) error) error {
	return b.withBinary(ctx, b.binary, n, keyFile, args, use)
}

// withBinary is withKeyedCluster with the given taskraft binary.
func (b *bench) withBinary(ctx context.Context, binary string, n int, keyFile string, args []string, use func(context.Context, *localcluster.Cluster) error) error {
	return b.withUnstartedCluster(binary, n, keyFile, args, func(c *localcluster.Cluster) error { return startAndUse(ctx, c, use) })
}

// withUnstartedCluster calls use with a cluster that is not started yet, and removes its processes
// and data afterwards.
func (b *bench) withUnstartedCluster(binary string, n int, keyFile string, args []string, use func(*localcluster.Cluster) error) (err error) {
	dir, storage, err := localcluster.MakeRunDir(b.data)
	if err != nil {
		return err
	}
	b.storage = storage
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c, err := localcluster.NewCluster(binary, dir, n, append([]string{"--log-level", "warn", "--max-payload", "1MiB"}, args...)...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.UseKey(keyFile); err != nil {
		return err
	}
	return use(c)
}

// startAndUse starts the masters and calls use when they have a leader.
func startAndUse(ctx context.Context, c *localcluster.Cluster, use func(context.Context, *localcluster.Cluster) error) error {
	err := c.Start()
	if err != nil {
		return err
	}
	startCtx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if _, err = c.Leader(startCtx); err == nil {
		err = use(ctx, c)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, c.Logs())
	}
	return nil
}

// batchedLoad and unbatchedLoad return the two standard loads. Both saturate the masters.
func (b *bench) batchedLoad(c *localcluster.Cluster) loadgen.Config {
	return b.completeLoadConfig(c, loadgen.Config{Producers: 8, Batch: 500, Workers: 4, Slots: 4000})
}

func (b *bench) unbatchedLoad(c *localcluster.Cluster) loadgen.Config {
	return b.completeLoadConfig(c, loadgen.Config{Producers: 64, Batch: 1, Workers: 4, Slots: 64})
}

func (b *bench) completeLoadConfig(c *localcluster.Cluster, cfg loadgen.Config) loadgen.Config {
	cfg.Masters = c.Addrs()
	cfg.Payload = defaultPayloadBytes
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.Warmup, cfg.Duration = b.measure/5, b.measure
	return cfg
}

// loadResult is the result of running a load.
type loadResult struct {
	*loadgen.Report
	perSecond float64       // lifecycles per second
	cost      time.Duration // CPU of all masters per lifecycle
}

// runLoad runs a load on the cluster. It fails if a task is lost or completed twice.
func (b *bench) runLoad(ctx context.Context, c *localcluster.Cluster, cfg loadgen.Config) (loadResult, error) {
	during := cfg.During
	var cpu time.Duration
	cfg.During = func(ctx context.Context, gaps *loadgen.Gaps) error {
		before := clusterUsage(c)
		defer func() { cpu = clusterUsage(c).CPU - before.CPU }()
		if during != nil {
			return during(ctx, gaps)
		}
		return sleep.For(ctx, cfg.Duration)
	}
	r, err := loadgen.Run(ctx, cfg)
	if err != nil {
		return loadResult{}, err
	}
	if r.Lost > 0 || r.Duplicates > 0 {
		return loadResult{}, fmt.Errorf("lost %d acknowledged tasks, %d completions recorded twice", r.Lost, r.Duplicates)
	}
	if r.Completed == 0 {
		return loadResult{}, fmt.Errorf("no task was completed; the last error of a submit: %w", r.LastError)
	}
	return loadResult{r, float64(r.Completed) / r.Elapsed.Seconds(), cpu / time.Duration(r.Completed)}, nil
}

// clusterUsage returns the sum of the masters' CPU times, and the maximum of each memory figure.
func clusterUsage(c *localcluster.Cluster) localcluster.Usage {
	var all localcluster.Usage
	for _, m := range c.Masters() {
		u := m.Process().Usage()
		all.CPU += u.CPU
		all.RSS, all.PeakRSS = max(all.RSS, u.RSS), max(all.PeakRSS, u.PeakRSS)
		all.AnonRSS = max(all.AnonRSS, u.AnonRSS)
	}
	return all
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
