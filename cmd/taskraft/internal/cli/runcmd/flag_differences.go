package runcmd

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
)

// warnOfFlagDifferences warns about valid flags whose effect differs from that in GNU parallel or
// Slurm.
func warnOfFlagDifferences(a *app.App, f *runFlags) {
	addsJobs := func(o app.Option) bool {
		return strings.HasPrefix(o.Name+o.Value, "--jobs+") || strings.HasPrefix(o.Name, "-j+")
	}
	if f.jobs > 0 && slices.ContainsFunc(a.CommandLine().Options, addsJobs) {
		a.Warn("--jobs +%d means %[1]d, and is not added to the number of CPUs: omit it to use every free slot", f.jobs)
	}
	isRetries := func(word string) bool { return strings.HasPrefix(word+"=", "--retries=") }
	if slices.ContainsFunc(a.RawArgs, isRetries) && !slices.ContainsFunc(a.Args, isRetries) {
		a.Warn("--retries N allows N+1 attempts, one more than in GNU parallel: --max-attempts N is exact")
	}
	if ext := filepath.Ext(f.collect.Results); ext != "" && app.HasWord(".csv .tsv .json", ext) {
		a.Warn("--results %s is a directory: use -o jsonl for one file", f.collect.Results)
	} else if f.collect.Results != "" {
		a.Info("results are filed by the number of their input: %s", filepath.Join(f.collect.Results, "1", "stdout"))
	}
	namesDevices := slices.ContainsFunc(f.env, func(v string) bool { return strings.HasPrefix(v+"=", "CUDA_VISIBLE_DEVICES=") })
	if namesDevices && f.task.Needs["gpu"] > 0 {
		a.Warn("--env CUDA_VISIBLE_DEVICES can override the GPUs that --needs reserves: omit one of them")
	}
}
