package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
)

func main() {
	current := flag.String("taskraft", "bin/taskraft", "the binary under test")
	released := flag.String("released", "", "the binary to compare it with, built with the same flags (required)")
	flag.Parse()
	if err := run(*released, *current); err != nil {
		fmt.Fprintln(os.Stderr, "cost:", err)
		os.Exit(1)
	}
}

func run(released, current string) error {
	if released == "" {
		return errors.New("-released is required: scripts/released.sh builds a release's binary")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var results []result
	for _, s := range scenarios {
		// The two binaries run concurrently, so that they see the same load on the machine, and
		// their timers fire equally often.
		var got [2]counts
		var errs [2]error
		var trials sync.WaitGroup
		for i, binary := range []string{released, current} {
			trials.Go(func() {
				got[i], errs[i] = runTrial(ctx, binary, s)
				if errs[i] != nil {
					errs[i] = fmt.Errorf("run %s tasks on %s: %w", s.name, binary, errs[i])
				}
			})
		}
		trials.Wait()
		if err := errors.Join(errs[:]...); err != nil {
			return err
		}
		results = append(results, result{s.name, got[0], got[1]})
	}
	return compare(os.Stdout, results)
}
