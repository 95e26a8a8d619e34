package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/faultbucket"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/netspace"
	"github.com/taskraft/taskraft/verify/checker"
	"github.com/taskraft/taskraft/verify/faultdisk"
)

const queueName = "chaos"

// testbed is one cluster with its workers, its network and its masters' disks.
type testbed struct {
	label   string // identifies the cluster in the output
	dir     string
	cluster *localcluster.Cluster
	net     network
	disks   map[string]*faultdisk.Disk // keyed by master name; empty if fault disks cannot be mounted
	missing map[string]string          // maps each unavailable capability to the reason
	workers []*localcluster.Worker

	bucket       *faultbucket.Bucket // the masters' backup store
	bucketServer *http.Server
	bucketEnv    []string // the environment variables that give access to the bucket
}

// The capabilities that a faultKind can require of a testbed.
const (
	needsDisk   = "disks that fail"
	needsDelay  = "links with delay and loss"
	needsCgroup = "cgroups that freeze"
)

// A master retains tailBytes of log behind a snapshot, which is the smallest possible setting, but
// never fewer than tailEntries entries (the minimum of package cluster). largePaddingBytes is the
// padding of each submit while the log should grow.
const (
	tailBytes         = 1 << 20
	tailEntries       = 128
	largePaddingBytes = 32 << 10
)

// newTestbed prepares the cluster with the given number. If the program runs in its own namespaces
// (namespaceErr is nil), odd-numbered clusters use network namespaces, and all clusters get fault
// disks.
func newTestbed(binary, dir string, number int, namespaceErr error) (s *testbed, err error) {
	s = &testbed{label: fmt.Sprintf("c%d", number), dir: dir, disks: make(map[string]*faultdisk.Disk), missing: make(map[string]string)}
	if s.cluster, err = localcluster.NewCluster(binary, dir, 3, "--insecure",
		"--payload-memory", "0B", "--scrub-interval", "1s", "--scrub-rate", "32MiB",
		"--snapshot-bytes", "1MiB", "--tail-bytes", fmt.Sprintf("%dMiB", tailBytes>>20)); err != nil {
		return nil, err
	}
	s.cluster.Env = []string{"CHAOS_TAP=" + dir}
	if err := checkCgroupFreezer(s.label); err != nil {
		s.missing[needsCgroup] = err.Error()
	}
	s.net = newProxyNetwork()
	if namespaceErr == nil && number%2 == 1 {
		if err := s.useNamespaces(number); err != nil {
			return nil, err
		}
	}
	for _, m := range s.cluster.Masters() {
		if err := s.net.Place(m); err != nil {
			return nil, err
		}
		if s.missing[needsDisk] != "" {
			continue
		}
		if err := s.mountFaultDisk(m, namespaceErr); err != nil {
			s.missing[needsDisk] = err.Error()
		}
	}
	return s, s.startBucket()
}

// useNamespaces switches to a network of namespaces if the kernel supports that. Otherwise the
// proxies stay.
func (tb *testbed) useNamespaces(number int) error {
	spaces, err := netspace.NewBridge(number, tb.cluster.Masters())
	if err != nil {
		fmt.Printf("chaos: %s has masters behind proxies, not in network namespaces: %v\n", tb.label, err)
		return nil
	}
	tb.net = spaces
	if err := spaces.Slow(time.Millisecond, 0); err != nil {
		tb.missing[needsDelay] = err.Error()
		return nil
	}
	return spaces.Heal()
}

// mountFaultDisk gives a master a disk that can fail.
func (tb *testbed) mountFaultDisk(m *localcluster.Master, namespaceErr error) error {
	if namespaceErr != nil {
		return namespaceErr
	}
	if err := os.Mkdir(tb.backingDir(m), 0o700); err != nil {
		return err
	}
	d, err := faultdisk.Mount(tb.backingDir(m), filepath.Join(tb.dir, m.Name))
	if err == nil {
		tb.disks[m.Name] = d
	}
	return err
}

// backingDir returns the directory that backs a master's fault disk, for access that must bypass
// that disk.
func (tb *testbed) backingDir(m *localcluster.Master) string {
	return filepath.Join(tb.dir, m.Name+".disk")
}

// dataDir returns the data directory of a stopped master, bypassing its fault disk.
func (tb *testbed) dataDir(m *localcluster.Master) string {
	if tb.disks[m.Name] != nil {
		return tb.backingDir(m)
	}
	return filepath.Join(tb.dir, m.Name)
}

// wipe removes the data of a stopped master, as if its disk had been replaced.
func (tb *testbed) wipe(m *localcluster.Master) error {
	if d := tb.disks[m.Name]; d != nil {
		if _, err := d.PowerCut(false); err != nil {
			return err
		}
	}
	entries, err := os.ReadDir(tb.dataDir(m))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.RemoveAll(filepath.Join(tb.dataDir(m), e.Name())); err != nil {
			return err
		}
	}
	m.Rejoin()
	return nil
}

// start starts masters and workers.
func (tb *testbed) start(ctx context.Context) error {
	if err := tb.cluster.Start(); err != nil {
		return err
	}
	electionCtx, cancel := context.WithTimeoutCause(ctx, time.Minute, errors.New("not within a minute"))
	defer cancel()
	if _, err := tb.cluster.Leader(electionCtx); err != nil {
		return err
	}
	for i := range 4 {
		w, err := tb.startWorker(fmt.Sprintf("w%d", i+1))
		if err != nil {
			return err
		}
		tb.workers = append(tb.workers, w)
	}
	return nil
}

// sideWorkers are the workers in sideParty.
var sideWorkers = []string{"w3", "w4"}

func (tb *testbed) startWorker(id string) (*localcluster.Worker, error) {
	party := mainParty
	if slices.Contains(sideWorkers, id) {
		party = sideParty
	}
	return tb.cluster.WorkerIn(tb.net.Home(party), id, tb.cluster.Addrs(), "--queue", queueName, "--slots", "3",
		"--max-running", "command=10", "--rate", "command=200/s", "--burst", "command=20")
}

// taskScriptFormat is the shell script of every task. It records its own start and end times, and
// fails for a given number of attempts.
const taskScriptFormat = `echo "start $TASKRAFT_WORKER $TASKRAFT_TASK $TASKRAFT_FENCE $(date +%%s%%N)" >>%[1]s
sleep %[2]s
echo "end $TASKRAFT_WORKER $TASKRAFT_TASK $TASKRAFT_FENCE $(date +%%s%%N)" >>%[1]s
[ "$TASKRAFT_ATTEMPT" -gt %[3]d ] || exit 1
echo "$TASKRAFT_TASK"`

func (tb *testbed) taskScript(sleep string, failures int) string {
	return fmt.Sprintf(taskScriptFormat, filepath.Join(tb.dir, "runs.raw"), sleep, failures)
}

// heal undoes all faults and waits until every master has caught up.
func (tb *testbed) heal(ctx context.Context) error {
	if err := tb.net.Heal(); err != nil {
		return err
	}
	for _, d := range tb.disks {
		d.Set(faultdisk.Faults{})
	}
	if err := tb.cluster.Start(); err != nil {
		return err
	}
	for i, w := range tb.workers {
		if w.Running() {
			continue
		}
		restarted, err := tb.startWorker(w.ID)
		if err != nil {
			return err
		}
		tb.workers[i] = restarted
	}
	for _, m := range tb.cluster.Masters() {
		if err := tb.cluster.AwaitCatchUp(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// compareStates stops the workers and checks that all masters have the same state digest (C1).
func (tb *testbed) compareStates(ctx context.Context) error {
	if err := tb.cluster.StopWorkers(); err != nil {
		return err
	}
	index, digest, err := tb.cluster.Digest(ctx)
	if err != nil {
		return invariant.Violation("C1", "the masters' tables: %w", err)
	}
	fmt.Printf("chaos: %s: all three tables have digest %.16s at index %d\n", tb.label, digest, index)
	return nil
}

func (tb *testbed) close() error {
	for _, d := range tb.disks {
		d.Set(faultdisk.Faults{}) // a process that waits for a disk cannot be killed
	}
	errs := []error{tb.cluster.Close(), tb.bucketServer.Close()}
	for _, d := range tb.disks {
		errs = append(errs, d.Close())
	}
	return errors.Join(append(errs, tb.net.Close())...)
}

// saveRuns converts the lines that the task scripts wrote into executions, and saves them. An
// execution without an end time was interrupted.
func (tb *testbed) saveRuns() error {
	f, err := os.Open(filepath.Join(tb.dir, "runs.raw"))
	if err != nil {
		return fmt.Errorf("read executions: %w", err)
	}
	defer f.Close()
	byFence := make(map[uint64]int)
	var runs []checker.Run
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var verb string
		var r checker.Run
		if _, err := fmt.Sscan(strings.TrimSpace(lines.Text()), &verb, &r.Worker, &r.Task, &r.Fence, &r.Start); err != nil {
			return fmt.Errorf("read executions: %q: %w", lines.Text(), err)
		}
		if i, started := byFence[r.Fence]; started && verb == "end" {
			runs[i].End = r.Start
			continue
		}
		byFence[r.Fence] = len(runs)
		runs = append(runs, r)
	}
	return writeJSONLines(filepath.Join(tb.dir, "runs.jsonl"), runs)
}

// writeJSONLines writes values to a file as JSON, one per line.
func writeJSONLines[T any](path string, values []T) (err error) {
	f, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("record: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w := bufio.NewWriter(f)
	lines := json.NewEncoder(w)
	for _, v := range values {
		if err := lines.Encode(v); err != nil {
			return fmt.Errorf("record: %w", err)
		}
	}
	return w.Flush()
}
