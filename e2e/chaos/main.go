package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/netspace"
	"github.com/taskraft/taskraft/verify/checker"
)

// healTimeout limits each of the steps after the last fault: healing the cluster, waiting for all
// tasks to finish, and waiting for all masters to reach the same index.
const healTimeout = 3 * time.Minute

// options holds the command-line flags.
type options struct {
	binary, data string
	duration     time.Duration
	pause        time.Duration
	seed         uint64
	only         []string
	clusters     int
	concurrency  int
	long         bool
	history      bool
}

func main() {
	var o options
	flag.StringVar(&o.binary, "taskraft", "bin/taskraft-chaos", "the binary, built with the tag chaos")
	flag.StringVar(&o.data, "data", ".data/chaos", "directory for the run's data, on a disk")
	flag.DurationVar(&o.duration, "for", 2*time.Minute, "inject faults for at least this long")
	flag.Uint64Var(&o.seed, "seed", uint64(time.Now().UnixNano()), "of the order of faults")
	flag.IntVar(&o.clusters, "clusters", 2, "so many, each for that long: in network namespaces and behind proxies, by turns")
	flag.IntVar(&o.concurrency, "together", 1, "so many clusters at once")
	flag.DurationVar(&o.pause, "pause", 40*time.Millisecond, "of each of four clients between two calls, at most: longer where the machine is slow")
	flag.BoolVar(&o.long, "long", false, "also kinds of faults that take half a minute each")
	flag.BoolVar(&o.history, "history", false, "also check the archive, stored output and events, and begin with the faults that threaten them")
	flag.Func("only", "these kinds of faults alone, separated by commas", func(text string) error {
		o.only = strings.FieldsFunc(text, func(r rune) bool { return r == ',' })
		return nil
	})
	plain := flag.Bool("plain", false, "make no namespaces: what runs without privileges")
	flag.Parse()
	reason := errors.New("the flag -plain forbids it")
	if !*plain {
		var status int
		var ran bool
		status, ran, reason = netspace.Enter()
		if ran {
			os.Exit(status)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if !runAllClusters(ctx, o, reason) {
		os.Exit(1)
	}
}

// runAllClusters injects faults into every cluster, prints each verdict, and reports whether all
// passed. namespaceErr is nil if the program runs in its own namespaces, and otherwise the reason
// why it does not.
func runAllClusters(ctx context.Context, o options, namespaceErr error) bool {
	dir, storage, err := localcluster.MakeRunDir(o.data)
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return false
	}
	fmt.Printf("chaos: seed %d, data in %s on %s\n", o.seed, dir, storage)
	runs := make([]*clusterRun, o.clusters)
	var running sync.WaitGroup
	semaphore := make(chan struct{}, max(1, o.concurrency))
	for i := range runs {
		runs[i] = &clusterRun{number: i + 1, dir: filepath.Join(dir, fmt.Sprintf("c%d", i+1))}
		semaphore <- struct{}{}
		running.Go(func() {
			runs[i].runAndSaveReport(ctx, o, namespaceErr)
			<-semaphore
		})
	}
	running.Wait()
	faults, passed := 0, true
	for _, r := range runs {
		if r.report != nil {
			fmt.Printf("chaos: c%d (%s), history in %s\n", r.number, r.networkName, r.dir)
			r.report.Print(os.Stdout)
			faults += r.report.Counts["fault"]
		}
		if reason := r.failure(); reason != "" {
			fmt.Fprintf(os.Stderr, "chaos: FAILED c%d, seed %d: %s\n", r.number, o.seed, reason)
			passed = false
		}
	}
	verdict := "no violation"
	if !passed {
		verdict = "FAILED"
	}
	fmt.Printf("chaos: seed %d, %d faults with verified effect, %s; history in %s\n", o.seed, faults, verdict, dir)
	return passed
}

// clusterRun is the fault injection run of one cluster, and its result.
type clusterRun struct {
	number      int
	dir         string
	networkName string
	report      *checker.Report
	err         error
}

// failure returns the run's error or its first finding on one line, or "" if it passed.
func (r *clusterRun) failure() string {
	switch {
	case r.err != nil:
		return strings.ReplaceAll(r.err.Error(), "\n", "; ")
	case len(r.report.Findings) > 0:
		return r.report.Findings[0].ID + ": " + r.report.Findings[0].Text
	}
	return ""
}

// runAndSaveReport performs the run, has the checker verify it, and saves the report.
func (r *clusterRun) runAndSaveReport(ctx context.Context, o options, namespaceErr error) {
	r.report, r.err = r.injectAndCheck(ctx, o, namespaceErr)
	if r.report != nil {
		r.err = errors.Join(r.err, r.report.Save(filepath.Join(r.dir, "report.json")))
	}
}

func (r *clusterRun) injectAndCheck(ctx context.Context, o options, namespaceErr error) (_ *checker.Report, err error) {
	if err := os.Mkdir(r.dir, 0o700); err != nil {
		return nil, err
	}
	s, err := newTestbed(o.binary, r.dir, r.number, namespaceErr)
	if err != nil {
		return nil, err
	}
	r.networkName = s.net.Name()
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.start(ctx); err != nil {
		return nil, err
	}
	if o.history {
		if err := s.startHistoryQueue(ctx); err != nil {
			return nil, err
		}
	}
	clients := newClientPool(s, o.pause)
	clients.start(ctx, 4, o.history)
	n, injectors := newNemesis(s, clients, o.seed+uint64(r.number), o.only, o.long, o.history)
	faultErr := runInjectors(ctx, injectors, o.duration)
	clients.stop()
	var healErr error
	for _, step := range []func(context.Context) error{s.heal, clients.drain, s.compareStates} {
		healErr = errors.Join(healErr, withTimeout(ctx, healTimeout, step))
	}
	if healErr != nil {
		healErr = invariant.Violation("L1, L4", "after the last fault: %w", healErr)
	}
	if err := errors.Join(healErr, n.save(), clients.save(), s.saveRuns()); err != nil {
		return nil, errors.Join(faultErr, err)
	}
	// A busy machine can keep a fault from having its effect. The history is still checked, so that
	// a rerun cannot hide a violation.
	history, err := checker.Load(r.dir)
	if err != nil {
		return nil, errors.Join(faultErr, err)
	}
	minCounts := minimumCounts(o.duration, o.only)
	if o.history {
		faultErr = errors.Join(faultErr, n.readHistory(ctx, history))
		minCounts["copy intact"], minCounts["copy deleted"] = 60, 6
	}
	return checker.Check(history, minCounts), faultErr
}

// withTimeout calls do with a context that expires after d.
func withTimeout(ctx context.Context, d time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, d, fmt.Errorf("not within %v", d))
	defer cancel()
	return do(ctx)
}

// runInjectors runs the history faults once, and then all injectors concurrently, until duration
// has passed or one fails.
func runInjectors(ctx context.Context, injectors []*injector, duration time.Duration) error {
	for _, inj := range injectors {
		if err := inj.runHistoryKinds(ctx); err != nil {
			return err
		}
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var working sync.WaitGroup
	errs := make([]error, len(injectors))
	for i, inj := range injectors {
		working.Go(func() {
			errs[i] = inj.run(ctx, duration)
			if errs[i] != nil {
				stop(errs[i])
			}
		})
	}
	working.Wait()
	return errors.Join(errs...)
}

// minimumCounts returns how often each kind of event must occur in a run of the given duration for
// the run to prove anything.
func minimumCounts(duration time.Duration, only []string) checker.Floor {
	minutes := max(1, int(duration/time.Minute))
	f := checker.Floor{
		"acknowledged": 300 * minutes, "get ok": 100 * minutes, "cancel ok": 10 * minutes, "entry replayed": 500 * minutes,
		"fault": 5 * minutes, "execution": 200 * minutes, "cause failed": 10, "task with calls": 200 * minutes,
	}
	if len(only) == 0 && duration >= 2*time.Minute {
		f["cause expired"], f["cause taken_over"] = 1, 1
	}
	return f
}
