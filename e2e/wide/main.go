package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/measure"
)

// options holds the parsed command-line flags.
type options struct {
	binary, data string
	only         string
	seed         uint64
	rounds       int
	smallOnly    bool
}

func main() {
	var o options
	flag.StringVar(&o.binary, "taskraft", "bin/taskraft", "the taskraft binary")
	flag.StringVar(&o.data, "data", ".data/wide", "directory for the masters' data, on a disk")
	flag.StringVar(&o.only, "only", "", "a regular expression that selects rows by name, such as 'python/|page/'")
	flag.Uint64Var(&o.seed, "seed", rand.Uint64N(1e9), "the seed of the payloads; a new one by default")
	flag.IntVar(&o.rounds, "rounds", 3, "trials of each operation and floor, of which the median counts")
	flag.BoolVar(&o.smallOnly, "small", false, "run only the small size of each row")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "wide:", err)
		os.Exit(1)
	}
}

// run measures the selected rows and prints the report. A row that fails does not stop the others.
func run(ctx context.Context, o options) error {
	pattern, err := regexp.Compile(o.only)
	if err != nil {
		return fmt.Errorf("parse -only: %w", err)
	}
	rows := slices.DeleteFunc(allRows(), func(r row) bool { return !pattern.MatchString(r.name) })
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case len(rows) == 0:
		return fmt.Errorf("no row matches %q", o.only)
	case o.rounds < 1:
		return errors.New("-rounds must be at least 1")
	}
	dir, storage, err := localcluster.MakeRunDir(o.data)
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	host := measure.ThisHost()
	fmt.Printf("seed %d; %d × %s; %s\n\n", o.seed, host.CPUs, host.CPU, storage)

	h := &harness{options: o, dir: dir, backlogs: map[int]*testMaster{}}
	defer h.close()
	var results []result
	var failures []error
	writeHeader(os.Stdout)
	for _, r := range rows {
		res, err := h.measureRow(ctx, r)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			fmt.Printf("FAIL %v\nrepeat it with -seed %d -only '^%s$'\n", err, o.seed, r.name)
			failures = append(failures, fmt.Errorf("row %s has failed", r.name))
			continue
		}
		writeRow(os.Stdout, res)
		results = append(results, res)
	}
	writeSummary(os.Stdout, results)
	return errors.Join(failures...)
}
