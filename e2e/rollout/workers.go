package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// taskScript is the program of every task, called as NAME ID SECONDS. It holds a lock while it or
// its child process lives, and records the task if the lock is already held.
const taskScript = `#!/bin/sh
exec 9>>"$ROLLOUT_DIR/locks/$1"
flock -n 9 || echo "$1" >>"$ROLLOUT_DIR/twice"
sleep "$2" &
wait
`

// overlapTime is how long a new worker runs alongside the worker that it replaces.
const overlapTime = 600 * time.Millisecond

// workerFleet manages the workers of a cluster through successive versions.
type workerFleet struct {
	c       *localcluster.Cluster
	o       options
	dir     string
	version atomic.Int64 // the newest version that any worker runs
	workers []*localcluster.Process

	replaced int
	stopping sync.WaitGroup
	mu       sync.Mutex
	err      error
}

func newWorkerFleet(c *localcluster.Cluster, o options) (*workerFleet, error) {
	f := &workerFleet{c: c, o: o, dir: c.Dir(), workers: make([]*localcluster.Process, o.workers)}
	for _, sub := range []string{"locks", "programs"} {
		if err := os.Mkdir(filepath.Join(f.dir, sub), 0o755); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// newestVersion returns the newest version that some worker runs.
func (f *workerFleet) newestVersion() int { return int(f.version.Load()) }

// programPath returns the path of the program that a version adds.
func programPath(dir string, version int) string {
	return filepath.Join(dir, "programs", fmt.Sprintf("job-%d", version))
}

// deploy replaces every worker by one of the next version.
func (f *workerFleet) deploy(ctx context.Context) error {
	next := f.newestVersion() + 1
	if err := os.WriteFile(programPath(f.dir, next), []byte(taskScript), 0o755); err != nil {
		return err
	}
	for i, old := range f.workers {
		w, err := f.start(i, next)
		if err != nil {
			return err
		}
		f.workers[i] = w
		// set after the first new worker, so that old workers also encounter tasks of the new
		// version
		f.version.Store(int64(next))
		select {
		case <-time.After(overlapTime):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if old != nil {
			f.replaced++
			f.stopping.Go(func() { f.stop(old, f.runsReleasedBinary(i, next-1)) })
		}
	}
	return f.failure()
}

// runsReleasedBinary reports whether worker i of a version runs the released binary.
func (f *workerFleet) runsReleasedBinary(i, version int) bool {
	return f.o.released != "" && (i+version)%3 == 0
}

func (f *workerFleet) start(i, version int) (*localcluster.Process, error) {
	var programs []string
	for v := 1; v <= version; v++ {
		programs = append(programs, programPath(f.dir, v))
	}
	binary := f.c.Binary()
	if f.runsReleasedBinary(i, version) {
		binary = f.o.released
	}
	name := fmt.Sprintf("w%d-v%d", i+1, version)
	return localcluster.Start(localcluster.Spec{
		Name: name, Path: binary, Log: filepath.Join(f.dir, name+".log"),
		Args: []string{
			"worker", "run", "--id", name, "--masters", strings.Join(f.c.Addrs(), ","),
			"--slots", "4", "--allow-command", strings.Join(programs, ","),
		},
	})
}

// stop stops a worker as deployment platforms do: SIGTERM, and SIGKILL after the grace period. A
// worker of the released version gets time to finish its programs, because it would leave them
// running if it were killed.
func (f *workerFleet) stop(w *localcluster.Process, released bool) {
	grace := f.o.grace
	if released {
		grace = time.Minute
	}
	err := w.Signal(syscall.SIGTERM)
	select {
	case <-w.Done():
	case <-time.After(grace):
		err = errors.Join(err, w.Kill())
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = errors.Join(f.err, err)
}

func (f *workerFleet) failure() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// close stops all workers.
func (f *workerFleet) close() error {
	f.stopping.Wait()
	err := f.failure()
	for _, w := range f.workers {
		if w != nil {
			err = errors.Join(err, w.Stop(20*time.Second))
		}
	}
	return err
}
