package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/taskraft/taskraft/lab/shape"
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
	for _, s := range []shape.Shape{shape.Bare, shape.Ordinary} {
		r := result{shape: s}
		var err error
		if r.released, err = trial(ctx, released, s); err != nil {
			return fmt.Errorf("run %s tasks on %s: %w", s, released, err)
		}
		if r.current, err = trial(ctx, current, s); err != nil {
			return fmt.Errorf("run %s tasks on %s: %w", s, current, err)
		}
		results = append(results, r)
	}
	return compare(os.Stdout, results)
}
