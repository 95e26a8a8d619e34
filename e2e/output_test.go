//go:build linux

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// writeRandomFile writes size incompressible bytes to a temporary file, and returns its path and
// contents.
func writeRandomFile(tb testing.TB, size int) (path string, data []byte) {
	path, data = filepath.Join(tb.TempDir(), "noise"), make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		tb.Fatal(err)
	}
	return path, data
}

// followThroughKill follows a command that prints the file at path, and kills the leader after a
// quarter of the output has arrived. The command withholds the last quarter until then, so that it
// cannot finish before the kill. It returns an error unless the output equals want.
func followThroughKill(ctx context.Context, c *localcluster.Cluster, path string, want []byte) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	quarter, gate := len(want)/4, filepath.Join(c.Dir(), "gate")
	script := fmt.Sprintf(`head -c %d "$0"; while [ ! -e "$1" ]; do sleep 0.01; done; tail -c %d "$0"`, len(want)-quarter, quarter)
	cmd := exec.CommandContext(ctx, binary, "submit", "--masters", strings.Join(c.Addrs(), ","), "--follow", "--", "sh", "-c", script, path, gate)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	got := bytes.NewBuffer(make([]byte, 0, len(want)+bytes.MinRead))
	_, err = io.CopyN(got, out, int64(quarter))
	err = errors.Join(err, leader.Kill(), os.WriteFile(gate, nil, 0o600))
	_, readErr := got.ReadFrom(out)
	if err = errors.Join(err, readErr, cmd.Wait()); err != nil || !bytes.Equal(got.Bytes(), want) {
		return errors.Join(err, fmt.Errorf("got %d bytes, want the %d that were written: %s", got.Len(), len(want), &stderr))
	}
	return nil
}

// TestCompleteOutputThroughALeaderKill checks every byte of a task's output, both as it is followed
// and as it is stored.
func TestCompleteOutputThroughALeaderKill(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, 3*time.Minute)
	startWorker(t, c, "w1", c.Addrs())
	path, want := writeRandomFile(t, 24<<20)
	must(t, followThroughKill(ctx, c, path, want))
	for _, args := range [][]string{{"task", "result", "1"}, {"task", "logs", "--stale", "1"}} {
		l := startCLI(ctx, t, c, args...)
		if code := l.waitExitCode(t); code != 0 || l.stdout.String() != string(want) {
			t.Errorf("%q: exit code %d, %d of %d bytes: %s", args, code, len(l.stdout.String()), len(want), l.stderr.String())
		}
	}
}

// BenchmarkCompleteOutput times submit --follow for 100 MiB of random bytes, with three masters and a leader kill.
func BenchmarkCompleteOutput(b *testing.B) {
	const mib = 100
	path, want := writeRandomFile(b, mib<<20)
	for b.Loop() {
		b.StopTimer()
		c, stop := startBenchCluster(b)
		_, err := c.Worker("w1", c.Addrs())
		if err == nil { // run a first task, so that the worker is connected before the timer starts
			err = exec.CommandContext(b.Context(), binary, "submit", "--masters", strings.Join(c.Addrs(), ","), "--wait", "--", "sh", "-c", "true").Run()
		}
		if err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if err := followThroughKill(b.Context(), c, path, want); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		stop()
		b.StartTimer()
	}
	b.ReportMetric(mib*float64(b.N)/b.Elapsed().Seconds(), "MiB/s")
}
