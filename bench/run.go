package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/taskraft/taskraft/bench/cells"
	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/bench/report"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// logProgress prints a progress message to standard error.
func logProgress(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

// run performs all measurements and reports the results.
func run(ctx context.Context, o options) (err error) {
	dir, storage, err := localcluster.MakeRunDir(o.data)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// Servers that run as another user need access to their data directories.
	if err := os.Chmod(dir, 0o755); err != nil {
		return err
	}
	if o.taskraft, err = filepath.Abs(o.taskraft); err != nil {
		return err
	}
	file := &report.File{
		Time: time.Now().UTC(), Command: "make bench-peers BENCHARGS='" + o.flags + "'",
		Rounds: o.rounds, Seconds: o.measure.Seconds(), Backlog: o.backlog, Shape: string(o.shape), Versions: collectVersions(ctx, o.taskraft), Settings: systemSettings(o),
	}
	if file.Machine, err = describeMachine(dir); err != nil {
		return err
	}
	logProgress("data on %s in %s", storage, dir)
	if len(o.sdks) > 0 {
		return compareSDKs(ctx, o, dir, file)
	}
	file.Runs = measureAll(ctx, o, dir)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	file.Summary = report.Summarize(file.Runs)
	if err := report.WriteTables(os.Stdout, file.Summary); err != nil {
		return err
	}
	if o.out != "" {
		if err := file.Write(o.out); err != nil {
			return err
		}
		logProgress("\nwritten: %s", filepath.Join(o.out, "peers.{json,svg}"))
	}
	return checkFailures(file.Runs)
}

// measureAll performs all runs. Each round runs each cell on every system in turn.
func measureAll(ctx context.Context, o options, dir string) []cells.Result {
	plan := &cells.Plan{
		Warmup: o.warmup, Measure: o.measure, Kills: o.kills, Backlog: o.backlog,
		Dir: dir, Taskraft: o.taskraft, TLS: o.tls, Shape: o.shape, Talk: logProgress,
	}
	missing := make(map[string]bool)
	var results []cells.Result
	for round := range o.rounds {
		for _, c := range o.cells {
			for _, s := range o.systems {
				ways := c.Ways(s)
				if o.mainWays && len(ways) > 0 {
					ways = ways[:1]
				}
				for _, way := range ways {
					if ctx.Err() != nil || missing[s.Name] || (o.ways != nil && !slices.Contains(o.ways, way)) {
						continue
					}
					r := plan.Run(ctx, c, s, way)
					r.Round = round + 1
					missing[s.Name] = r.Skipped != ""
					results = append(results, r)
					logProgress("round %d/%d  %-10s %-15s %-26s %s", r.Round, o.rounds, c.Name, s.Name, way, formatResult(r))
				}
			}
		}
	}
	return results
}

func formatResult(r cells.Result) string {
	switch {
	case r.Skipped != "":
		return "skipped: " + r.Skipped
	case r.Failed != "":
		return "failed: " + r.Failed
	}
	text := fmt.Sprintf("%8.0f/s, submit p50 %.2f ms", r.Lifecycles, r.SubmitP50)
	if len(r.Gaps) > 0 {
		text = fmt.Sprintf("gaps %.1f ms", r.Gaps)
	}
	if r.Unfinished > 0 || r.Repeated > 0 || r.SubmitErrors > 0 {
		text += fmt.Sprintf(", %d unfinished, %d repeated, %d failed submits %s", r.Unfinished, r.Repeated, r.SubmitErrors, r.LastError)
	}
	return text
}

func systemSettings(o options) map[string][]string {
	all := make(map[string][]string)
	for _, s := range o.systems {
		all[s.Name] = s.Settings
		if s.Name == peer.Taskraft && o.tls {
			all[s.Name] = append(slices.Clone(s.Settings), "a cluster key: TLS on every port")
		}
	}
	return all
}

// checkFailures returns an error if any run failed. A skipped system is not a failure.
func checkFailures(results []cells.Result) error {
	failed := 0
	for _, r := range results {
		if r.Failed != "" {
			failed++
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d runs failed", failed, len(results))
	}
	return nil
}
