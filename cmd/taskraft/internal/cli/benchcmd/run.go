package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/tuning"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
)

const (
	// killInterval is the minimum time between two kills of the leader. Followers hold an early
	// election when they see the leader's process exit, but at most once every 5 s.
	killInterval = 6 * time.Second
	// minGapWindow is the minimum time after a kill during which the benchmark measures the longest
	// pause in task completions.
	minGapWindow = 2 * time.Second
	// recentCompletionWindow determines when the cluster counts as recovered from a fault: a task
	// must have completed within this time.
	recentCompletionWindow = 100 * time.Millisecond
	// reachTimeout is how long an existing cluster may take to respond.
	reachTimeout = 5 * time.Second
	// firstLeaderTimeout is how long a cluster that was started here may take to elect a leader.
	firstLeaderTimeout = 30 * time.Second
)

// benchRun is one run of `taskraft bench` or of a drill.
type benchRun struct {
	app     *app.App
	flags   *benchFlags
	masters []string
	freeze  bool // freeze the leader instead of killing it

	cluster    *localcluster.Cluster // nil unless this command has started the cluster
	dir, fs    string
	fsync      time.Duration
	gaps       []time.Duration
	faults     []checker.Fault                             // the injected faults, in the same order as gaps
	findTarget func(context.Context) (*faultTarget, error) // nil means localTarget
	cpu        cpuTimes                                    // used during the measured period
}

// startCluster starts a local cluster on a real disk, and waits until it has a leader.
func (b *benchRun) startCluster(ctx context.Context) error {
	if err := app.CheckMasterOS(); err != nil {
		return err
	}
	dir, storage, err := localcluster.MakeRunDir(b.flags.dataDir)
	if err != nil {
		return exit.With(exit.Data, "set --data-dir to a directory on a real disk", "%w", err)
	}
	b.dir = dir
	if b.fs, b.fsync, err = datadir.Probe(dir); err != nil {
		return exit.With(exit.Data, "set --data-dir to a directory on a real disk", "%w", err)
	}
	b.app.Info("data on %s in %s", storage, dir)
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("locate the taskraft executable: %w", err)
	}
	n, err := strconv.Atoi(b.flags.start)
	if err != nil {
		return err
	}
	args := []string{
		"--log-level", "warn", "--raft-timing", b.flags.raftTiming, "--log-store", b.flags.logStore,
		"--observed-death=" + strconv.FormatBool(b.flags.fastFailover), "--max-payload", "1MiB",
	}
	if b.cluster, err = localcluster.NewCluster(binary, dir, n, args...); err != nil {
		return err
	}
	if err := b.cluster.UseKey(b.app.Config.KeyFile); err != nil {
		return err
	}
	b.app.Caller = app.Caller{KeyFile: b.app.Config.KeyFile}
	if err := b.cluster.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, firstLeaderTimeout)
	defer cancel()
	leader, err := b.cluster.Leader(ctx)
	if err != nil {
		return b.printMasterLogs(err)
	}
	b.masters = b.cluster.Addrs()
	b.app.Info("%s up, %s is the leader", phrase.Plural(n, "master"), leader.Name)
	return nil
}

// checkReachable verifies that the existing cluster has a leader.
func (b *benchRun) checkReachable(ctx context.Context) error {
	cfg, err := b.app.Caller.ClientConfig(b.masters)
	if err != nil {
		return err
	}
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	_, err = c.Queues(ctx)
	if errors.Is(err, client.ErrNoLeader) {
		return exit.With(exit.NoLeader, "taskraft cluster status\nuse --start 3 instead of --masters to benchmark a temporary cluster", "no leader at %s within %s", strings.Join(b.masters, ", "), reachTimeout)
	}
	return err
}

// printMasterLogs prints the logs of the masters that were started here, to help diagnose err. It
// returns err unchanged.
func (b *benchRun) printMasterLogs(err error) error {
	if b.cluster != nil && b.app.IO.Err != nil {
		b.app.Info("%s", b.cluster.Logs())
	}
	return err
}

// measure is the measured period of the run. It either waits for --duration, or injects the
// requested number of faults.
func (b *benchRun) measure(ctx context.Context, gaps *loadgen.Gaps) error {
	before := b.readCPUTimes()
	defer func() { b.cpu = b.readCPUTimes().since(before) }()
	if b.flags.leaderKillCount == 0 {
		return sleep.For(ctx, b.flags.duration)
	}
	for i := range b.flags.leaderKillCount {
		if err := b.injectFault(ctx, gaps, i+1); err != nil {
			return err
		}
	}
	return nil
}

// faultName returns "kill" or "freeze".
func (b *benchRun) faultName() string {
	if b.freeze {
		return "freeze"
	}
	return "kill"
}

// thawTimeout limits the thawing of a leader, which also happens after an interrupt.
const thawTimeout = time.Minute

// injectFault kills or freezes the leader under load, measures how long no task completes, and
// waits for that master to rejoin. i is the number of the fault, from 1.
func (b *benchRun) injectFault(ctx context.Context, gaps *loadgen.Gaps, i int) error {
	find := b.findTarget
	if find == nil {
		find = b.localTarget
	}
	leader, err := find(ctx)
	if err != nil {
		return err
	}
	gaps.Reset()
	start := time.Now()
	if err = leader.inject(ctx); err == nil {
		err = localcluster.Poll(ctx, 10*time.Millisecond, "completions flow again", func() bool {
			return time.Since(start) > minGapWindow && gaps.SinceLastCompletion() < recentCompletionWindow
		})
	}
	gap := gaps.Longest()
	if leader.thaw != nil {
		thawCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), thawTimeout)
		defer cancel()
		err = errors.Join(err, leader.thaw(thawCtx))
	}
	if err != nil {
		return err
	}
	b.gaps = append(b.gaps, gap)
	b.faults = append(b.faults, checker.Fault{
		Kind: b.faultName() + " leader", Target: leader.name, Start: start.UnixNano(), End: time.Now().UnixNano(),
		Effect: "completions go on after " + gap.String(),
	})
	b.app.Info("%s %d of %d: %s, gap %s", b.faultName(), i, b.flags.leaderKillCount, leader.name, gap.Round(100*time.Microsecond))
	if err := leader.awaitRejoin(ctx); err != nil {
		return err
	}
	return sleep.For(ctx, killInterval-time.Since(start))
}

func (b *benchRun) printProgress(p loadgen.Progress) {
	b.app.Info("%-8s %4.0fs  %9.0f lifecycles/s  submit p99 %s  %d unfinished",
		p.Phase, p.Elapsed.Seconds(), p.PerSecond, p.SubmitP99.Round(10*time.Microsecond), p.Unfinished)
}

// keepData prevents close from removing the local cluster's data.
func (b *benchRun) keepData() {
	if b.dir != "" {
		b.app.Info("the masters' data is kept in %s", b.dir)
		b.dir = ""
	}
}

// close stops the local cluster and removes its data.
func (b *benchRun) close() {
	var errs []error
	if b.cluster != nil {
		errs = append(errs, b.cluster.Close())
	}
	if b.dir != "" {
		errs = append(errs, os.RemoveAll(b.dir))
	}
	if err := errors.Join(errs...); err != nil {
		b.app.Warn("clean up: %s", err)
	}
}

// gapStats returns the median and the maximum of the pauses in task completions that the faults
// have caused.
func (b *benchRun) gapStats() (p50, longest time.Duration) {
	if len(b.gaps) == 0 {
		return 0, 0
	}
	sorted := slices.Sorted(slices.Values(b.gaps))
	return sorted[len(sorted)/2], sorted[len(sorted)-1]
}

// cpuTimes holds CPU times, each the sum of user and system time.
type cpuTimes struct{ thisProcess, masters, machine time.Duration }

func (c cpuTimes) since(before cpuTimes) cpuTimes {
	return cpuTimes{c.thisProcess - before.thisProcess, c.masters - before.masters, c.machine - before.machine}
}

// others returns the CPU time of the machine's other processes. A high value makes the results
// unreliable.
func (c cpuTimes) others() time.Duration { return max(c.machine-c.thisProcess-c.masters, 0) }

// readCPUTimes returns the CPU time used so far by this process, the local masters and the whole
// machine.
func (b *benchRun) readCPUTimes() cpuTimes {
	c := cpuTimes{thisProcess: tuning.CPUTime(), machine: tuning.MachineCPU()}
	if b.cluster == nil {
		return c
	}
	for _, m := range b.cluster.Masters() {
		c.masters += m.Process().Usage().CPU
	}
	return c
}
