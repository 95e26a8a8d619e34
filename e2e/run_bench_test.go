//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

var (
	runCommands = flag.Int("run-commands", 10_000, "BenchmarkRunTrue: number of commands")
	runSlots    = flag.Int("run-slots", 4*runtime.NumCPU(), "BenchmarkRunTrue: number of slots")
	runInputs   = flag.Int("run-inputs", 1_000_000, "BenchmarkRunAccept: number of inputs")
)

// startBenchCluster starts three masters, and returns them with the function that stops them.
func startBenchCluster(b *testing.B) (c *localcluster.Cluster, stop func()) {
	dir, err := os.MkdirTemp(scratchDir, "bench-")
	if err == nil {
		c, err = localcluster.NewCluster(binary, dir, 3)
	}
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() }) // in case the benchmark fails before it calls stop
	if err = c.Start(); err == nil {
		_, err = c.Leader(b.Context())
	}
	if err != nil {
		b.Fatal(err)
	}
	return c, func() {
		if err := c.Close(); err != nil {
			b.Error(err)
		}
	}
}

// timeWithInputLines runs a program with n lines on its standard input, and returns its run time
// and its peak memory in MiB.
func timeWithInputLines(b *testing.B, n int, argv ...string) (took time.Duration, peakMiB float64) {
	names := exec.CommandContext(b.Context(), "seq", "-f", "in/image-%07.0f.jpg", strconv.Itoa(n))
	cmd := exec.CommandContext(b.Context(), argv[0], argv[1:]...)
	var err error
	if cmd.Stdin, err = names.StdoutPipe(); err == nil {
		err = names.Start()
	}
	if err != nil {
		b.Fatal(err)
	}
	start := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("%s: %v\n%s", argv[0], err, out)
	}
	took = time.Since(start)
	if err := names.Wait(); err != nil {
		b.Fatal(err)
	}
	return took, float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024
}

// BenchmarkRunTrue runs the command true many times, alternately under GNU parallel and under
// taskraft run, with the same number of slots. The three masters run on the same machine, but only
// while Taskraft is measured.
func BenchmarkRunTrue(b *testing.B) {
	var parallelTime, taskraftTime time.Duration
	for b.Loop() {
		took, _ := timeWithInputLines(b, *runCommands, "parallel", fmt.Sprint("-j", *runSlots), "true", "{}")
		parallelTime += took
		c, stop := startBenchCluster(b)
		if _, err := c.Worker("w1", c.Addrs(), "--slots", strconv.Itoa(*runSlots)); err != nil {
			b.Fatal(err)
		}
		took, _ = timeWithInputLines(b, *runCommands, binary, "run", "--masters", strings.Join(c.Addrs(), ","), "true", "{}")
		taskraftTime += took
		stop()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(parallelTime.Seconds()/float64(b.N), "s-parallel")
	b.ReportMetric(taskraftTime.Seconds()/float64(b.N), "s-taskraft")
	b.ReportMetric(parallelTime.Seconds()/taskraftTime.Seconds(), "times-as-fast")
}

// BenchmarkRunAccept measures how long the masters take to accept a large run, and the client's memory.
func BenchmarkRunAccept(b *testing.B) {
	var total time.Duration
	var maxPeak float64
	for b.Loop() {
		c, stop := startBenchCluster(b)
		took, peak := timeWithInputLines(b, *runInputs, binary, "run", "--masters", strings.Join(c.Addrs(), ","), "--detach", "convert", "{}", "-resize", "50%", "out/{/}")
		total, maxPeak = total+took, max(maxPeak, peak)
		stop()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(total.Seconds()/float64(b.N), "s")
	b.ReportMetric(maxPeak, "MiB-client")
}
