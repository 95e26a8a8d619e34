package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// demoTimeout is how long the whole demo may take before it counts as failed.
const demoTimeout = 2 * time.Minute

var errInterrupted = errors.New("interrupted")

func main() {
	binary := flag.String("taskraft", "bin/taskraft", "the taskraft binary")
	data := flag.String("data", ".data/demo", "directory for the run's data, on a disk")
	tree := flag.String("tree", ".", "directory whose files are the input")
	flag.Parse()
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	go func() {
		<-signals
		cancel(errInterrupted)
	}()
	ctx, stop := context.WithTimeoutCause(ctx, demoTimeout, fmt.Errorf("not done after %v", demoTimeout))
	verdict, err := run(ctx, *binary, *data, *tree)
	stop()
	switch {
	case errors.Is(err, errInterrupted):
		fmt.Fprintln(os.Stderr, "demo: interrupted")
		os.Exit(130)
	case err != nil:
		fmt.Fprintln(os.Stderr, "demo:", err)
		fmt.Println(verdict)
		os.Exit(1)
	}
	fmt.Println(verdict)
}

// run runs the demo, verifies its results and cleans up.
func run(ctx context.Context, binary, data, tree string) (v verdict, err error) {
	dir, storage, err := localcluster.MakeRunDir(data)
	if err != nil {
		return v, err
	}
	screen := newScreen(os.Stdout)
	screen.printf("data in %s on %s", relativePath(dir), storage)
	cluster, err := localcluster.NewCluster(binary, dir, 3)
	if err != nil {
		return v, err
	}
	s := &demoRun{cluster: cluster, tree: tree, screen: screen, tally: localcluster.NewTally()}
	err = s.run(ctx)
	if err == nil {
		screen.printf("all %d tasks are completed; comparing each result with the one computed here", taskCount)
		v, err = s.verify(ctx)
	}
	if err == nil && !v.passed() {
		err = invariant.Violation("S1, S4, S5", "this is not what was promised")
	}
	err = errors.Join(err, s.close())
	if err != nil && !errors.Is(err, errInterrupted) {
		fmt.Fprint(os.Stderr, cluster.Logs())
		screen.printf("data, logs and journals are kept in %s", relativePath(dir))
		return v, err
	}
	err = errors.Join(err, os.RemoveAll(dir))
	screen.printf("every process is stopped, the data is removed")
	return v, err
}

// relativePath returns path relative to the working directory, for display.
func relativePath(path string) string {
	wd, err := os.Getwd()
	if err != nil {
		return path
	}
	short, err := filepath.Rel(wd, path)
	if err != nil {
		return path
	}
	return short
}
