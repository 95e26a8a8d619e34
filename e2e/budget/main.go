package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	warmup          = 4 * time.Second
	measureDuration = 8 * time.Second
	sampleMargin    = time.Second // unsampled time at each end of the measurement
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: budget TASKRAFT [FLAG OF TASKRAFT BENCH]...")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "budget:", err)
		os.Exit(1)
	}
}

// run puts load on a cluster, samples all cores in the middle of the measurement, and prints the
// breakdown.
func run(ctx context.Context, taskraft string, args []string) (err error) {
	perf, err := exec.LookPath("perf")
	if err != nil {
		return fmt.Errorf("perf is not installed (package linux-perf): %w", err)
	}
	dir, err := os.MkdirTemp("", "budget-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	data := filepath.Join(dir, "perf.data")

	args = append([]string{
		"bench", "--start", "3", "--warmup", warmup.String(), "--duration", measureDuration.String(), "-o", "json",
	}, args...)
	bench := exec.CommandContext(ctx, taskraft, args...)
	bench.Cancel = func() error { return bench.Process.Signal(syscall.SIGTERM) } // lets bench stop its masters
	var report bytes.Buffer
	bench.Stdout, bench.Stderr = &report, os.Stderr
	if err := bench.Start(); err != nil {
		return err
	}
	sampleErr := recordSamples(ctx, perf, data)
	if err := errors.Join(bench.Wait(), sampleErr); err != nil {
		return err
	}
	var found struct {
		Rate float64 `json:"lifecycles_per_second"`
	}
	if err := json.Unmarshal(report.Bytes(), &found); err != nil {
		return fmt.Errorf("read the report of bench: %w", err)
	}
	if found.Rate <= 0 {
		return errors.New("no lifecycle was done")
	}
	var script bytes.Buffer
	scriptCmd := exec.CommandContext(ctx, perf, "script", "-i", data, "-F", "comm,pid,ip,sym")
	scriptCmd.Stdout = &script
	if err := scriptCmd.Run(); err != nil {
		return fmt.Errorf("perf script: %w", err)
	}
	stacks, err := readStacks(&script)
	if err != nil {
		return err
	}
	fmt.Printf("%.0f lifecycles/s, %d samples of %d cores\n\n", found.Rate, len(stacks), runtime.NumCPU())
	return classifySamples(stacks, filepath.Base(taskraft)).write(os.Stdout, runtime.NumCPU(), found.Rate)
}

// recordSamples runs perf record on all cores in the middle of the measurement.
func recordSamples(ctx context.Context, perf, data string) error {
	if sleep.For(ctx, warmup+2*sampleMargin) != nil { // masters start in less than sampleMargin
		return ctx.Err()
	}
	seconds := strconv.Itoa(int((measureDuration - 2*sampleMargin) / time.Second))
	record := exec.CommandContext(ctx, perf, "record", "-a", "-g", "-F", "999", "-o", data, "--", "sleep", seconds)
	if out, err := record.CombinedOutput(); err != nil {
		return fmt.Errorf("perf record: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
