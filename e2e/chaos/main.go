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

// healLimit is how long, after the last fault, healing may take, and then all tasks to
// come to their end, and then all masters to come to one index.
const healLimit = 3 * time.Minute

// options are those of the command line.
type options struct {
	binary, data string
	length       time.Duration
	pause        time.Duration
	seed         uint64
	only         []string
	clusters     int
	together     int
	long         bool
	history      bool
}

func main() {
	var o options
	flag.StringVar(&o.binary, "taskraft", "bin/taskraft-chaos", "the binary, built with the tag chaos")
	flag.StringVar(&o.data, "data", ".data/chaos", "directory for the run's data, on a disk")
	flag.DurationVar(&o.length, "for", 2*time.Minute, "inject faults for at least this long")
	flag.Uint64Var(&o.seed, "seed", uint64(time.Now().UnixNano()), "of the order of faults")
	flag.IntVar(&o.clusters, "clusters", 2, "so many, each for that long: in network namespaces and behind proxies, by turns")
	flag.IntVar(&o.together, "together", 1, "so many clusters at once")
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
		if status, ran, reason = netspace.Enter(); ran {
			os.Exit(status)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if !play(ctx, o, reason) {
		os.Exit(1)
	}
}

// play injects faults into every cluster and prints each one's verdict.
func play(ctx context.Context, o options, outside error) bool {
	dir, storage, err := localcluster.MakeRunDir(o.data)
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return false
	}
	fmt.Printf("chaos: seed %d, data in %s on %s\n", o.seed, dir, storage)
	runs := make([]*run, o.clusters)
	var playing sync.WaitGroup
	places := make(chan struct{}, max(1, o.together))
	for i := range runs {
		runs[i] = &run{number: i + 1, dir: filepath.Join(dir, fmt.Sprintf("c%d", i+1))}
		places <- struct{}{}
		playing.Go(func() {
			runs[i].play(ctx, o, outside)
			<-places
		})
	}
	playing.Wait()
	faults, good := 0, true
	for _, r := range runs {
		if r.report != nil {
			fmt.Printf("chaos: c%d (%s), history in %s\n", r.number, r.about, r.dir)
			r.report.Print(os.Stdout)
			faults += r.report.Counts["fault"]
		}
		if reason := r.failure(); reason != "" {
			fmt.Fprintf(os.Stderr, "chaos: FAILED c%d, seed %d: %s\n", r.number, o.seed, reason)
			good = false
		}
	}
	verdict := "no violation"
	if !good {
		verdict = "FAILED"
	}
	fmt.Printf("chaos: seed %d, %d faults with verified effect, %s; history in %s\n", o.seed, faults, verdict, dir)
	return good
}

// run is what one cluster suffers.
type run struct {
	number int
	dir    string
	about  string
	report *checker.Report
	err    error
}

// failure returns the run's error or its first finding on one line, or "" if it passed.
func (r *run) failure() string {
	switch {
	case r.err != nil:
		return strings.ReplaceAll(r.err.Error(), "\n", "; ")
	case len(r.report.Findings) > 0:
		return r.report.Findings[0].ID + ": " + r.report.Findings[0].Text
	}
	return ""
}

// play plays the run, records it and has it judged.
func (r *run) play(ctx context.Context, o options, outside error) {
	r.report, r.err = r.suffer(ctx, o, outside)
	if r.report != nil {
		r.err = errors.Join(r.err, r.report.Save(filepath.Join(r.dir, "report.json")))
	}
}

func (r *run) suffer(ctx context.Context, o options, outside error) (_ *checker.Report, err error) {
	if err := os.Mkdir(r.dir, 0o700); err != nil {
		return nil, err
	}
	s, err := newStage(o.binary, r.dir, r.number, outside)
	if err != nil {
		return nil, err
	}
	r.about = s.net.Name()
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.start(ctx); err != nil {
		return nil, err
	}
	if o.history {
		if err := s.startHistoryQueue(ctx); err != nil {
			return nil, err
		}
	}
	crowd := newCrowd(s, o.pause)
	crowd.start(ctx, 4, o.history)
	n, hands := newNemesis(s, crowd, o.seed+uint64(r.number), o.only, o.long, o.history)
	struck := strike(ctx, hands, o.length)
	crowd.stop()
	var unhealed error
	for _, last := range []func(context.Context) error{s.heal, crowd.drain, s.compare} {
		unhealed = errors.Join(unhealed, within(ctx, healLimit, last))
	}
	if unhealed != nil {
		unhealed = invariant.Violation("L1, L4", "after the last fault: %w", unhealed)
	}
	if err := errors.Join(unhealed, n.save(), crowd.save(), s.saveRuns()); err != nil {
		return nil, errors.Join(struck, err)
	}
	// A fault without its effect may be due to a busy machine. The history is checked all the same, so
	// that a rerun cannot hide a violation.
	h, err := checker.Load(r.dir)
	if err != nil {
		return nil, errors.Join(struck, err)
	}
	least := floor(o.length, o.only)
	if o.history {
		struck = errors.Join(struck, n.readHistory(ctx, h))
		least["copy intact"], least["copy deleted"] = 60, 6
	}
	return checker.Check(h, least), struck
}

// within does something that must not take longer.
func within(ctx context.Context, d time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, d, fmt.Errorf("not within %v", d))
	defer cancel()
	return do(ctx)
}

// strike has all hands at work until the time is over or one fails.
func strike(ctx context.Context, hands []*hand, length time.Duration) error {
	for _, h := range hands {
		if err := h.runHistoryKinds(ctx); err != nil {
			return err
		}
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var working sync.WaitGroup
	errs := make([]error, len(hands))
	for i, h := range hands {
		working.Go(func() {
			if errs[i] = h.run(ctx, length); errs[i] != nil {
				stop(errs[i])
			}
		})
	}
	working.Wait()
	return errors.Join(errs...)
}

// floor is what a run of that length must have seen to prove anything.
func floor(length time.Duration, only []string) checker.Floor {
	minutes := max(1, int(length/time.Minute))
	f := checker.Floor{
		"acknowledged": 300 * minutes, "get ok": 100 * minutes, "cancel ok": 10 * minutes, "entry replayed": 500 * minutes,
		"fault": 5 * minutes, "execution": 200 * minutes, "cause failed": 10, "task with calls": 200 * minutes,
	}
	if len(only) == 0 && length >= 2*time.Minute {
		f["cause expired"], f["cause taken_over"] = 1, 1
	}
	return f
}
