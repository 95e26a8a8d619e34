package e2e

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const repoRoot = ".."

// binary is the path of the taskraft binary under test. scratchDir is the directory that holds the
// tests' data.
var binary, scratchDir string

func TestMain(m *testing.M) {
	flag.Parse()
	selected := slices.ContainsFunc([]string{"test.run", "test.bench", "test.list"}, func(name string) bool { return flag.Lookup(name).Value.String() != "" })
	if !selected && os.Getenv("E2E_BINARY") == "" {
		fmt.Println("testing: warning: no tests to run\ne2e: select tests with -run, or use make e2e") // go test reports the first line
		return
	}
	os.Exit(setUpAndRun(m))
}

// setUpAndRun creates scratchDir, builds the binary unless E2E_BINARY names one, and runs the
// tests. It returns the exit status.
func setUpAndRun(m *testing.M) int {
	var storage string
	var err error
	scratchDir, storage, err = localcluster.MakeRunDir(filepath.Join(repoRoot, ".data", "e2e"))
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	fmt.Printf("e2e: data in %s on %s\n", scratchDir, storage)
	binary = os.Getenv("E2E_BINARY")
	if binary == "" {
		binary = filepath.Join(scratchDir, "taskraft")
		if err := goBuild(context.Background(), "./cmd/taskraft", binary); err != nil {
			fmt.Fprintln(os.Stderr, "e2e:", err)
			return 1
		}
	}
	status := m.Run()
	if status != 0 {
		fmt.Printf("e2e: data, logs and journals are kept in %s\n", scratchDir)
	} else if err := os.RemoveAll(scratchDir); err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		return 1
	}
	return status
}

func goBuild(ctx context.Context, pkg, out string, flags ...string) error {
	cmd := exec.CommandContext(ctx, "go", slices.Concat([]string{"build", "-o", out}, flags, []string{pkg})...)
	cmd.Dir = repoRoot
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build %s: %w\n%s", pkg, err, text)
	}
	return nil
}

// newCluster starts three masters with args, and waits for a leader. If the test fails, the output
// of every process is added to the test's log.
func newCluster(t testing.TB, args ...string) *localcluster.Cluster {
	t.Helper()
	return newClusterWithBinary(t, binary, args...)
}

// newClusterWithBinary is like newCluster, but runs the given binary.
func newClusterWithBinary(t testing.TB, binary string, args ...string) *localcluster.Cluster {
	t.Helper()
	return newClusterWithKey(t, binary, "", args...)
}

// newClusterWithKey is like newClusterWithBinary, but uses the cluster key in the file key. If key
// is empty, the cluster has no key.
func newClusterWithKey(t testing.TB, binary, key string, args ...string) *localcluster.Cluster {
	t.Helper()
	dir, err := os.MkdirTemp(scratchDir, "cluster-")
	if err != nil {
		t.Fatal(err)
	}
	c, err := localcluster.NewCluster(binary, dir, 3, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Log(c.Logs())
		}
	})
	must(t, c.UseKey(key))
	must(t, c.Start())
	if _, err := c.Leader(withTimeout(t, time.Minute)); err != nil {
		t.Fatal(err)
	}
	return c
}

func newClient(t testing.TB, masters []string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Masters: masters})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// startWorker starts a worker process. The cluster's cleanup kills it.
func startWorker(t testing.TB, c *localcluster.Cluster, id string, masters []string, args ...string) *localcluster.Worker {
	t.Helper()
	w, err := c.Worker(id, masters, args...)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// withTimeout returns a child of the test's context that expires after timeout.
func withTimeout(t testing.TB, timeout time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), timeout, fmt.Errorf("not within %v", timeout))
	t.Cleanup(cancel)
	return ctx
}

// must fails the test on an error.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sleepFor sleeps for d. Use it only if the elapsed time is itself the injected fault or the
// subject of the test.
func sleepFor(t testing.TB, d time.Duration) {
	t.Helper()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.Context().Done():
		t.Fatal(t.Context().Err())
	}
}
