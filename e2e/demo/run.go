package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	taskCount            = 300
	killAfterCompletions = 100 // the leader is killed once this many tasks are completed
	killBeforeSubmit     = 200 // this submit and later ones wait until the leader is killed
	submitters           = 4
	pollInterval         = 10 * time.Millisecond
)

// demoRun is one run of the demo.
type demoRun struct {
	cluster *localcluster.Cluster
	tree    string
	screen  *screen
	tally   *localcluster.Tally

	expected map[string]string // the expected output for each file name
	files    []string          // the file of each task
	killed   chan struct{}     // closed when the leader has been killed

	mu    sync.Mutex // guards acked and kills
	acked []ackedTask
	kills int
}

// ackedTask is a task whose submit was acknowledged.
type ackedTask struct {
	id   uint64
	file string
}

// run runs the demo until every task is completed and the killed master has rejoined. Checking the
// results is left to verify.
func (d *demoRun) run(ctx context.Context) error {
	if err := d.prepare(ctx); err != nil {
		return err
	}
	if err := d.startCluster(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var running sync.WaitGroup
	spawn := func(f func(context.Context) error) {
		running.Go(func() {
			if err := f(ctx); err != nil {
				cancel(err)
			}
		})
	}
	d.killed = make(chan struct{})
	spawn(d.submitAll)
	spawn(d.killLeader)
	spawn(func(ctx context.Context) error { return d.waitForCompletions(ctx, taskCount) })
	running.Wait()
	d.screen.finish()
	return context.Cause(ctx)
}

// prepare chooses the files and computes what each task must print.
func (d *demoRun) prepare(ctx context.Context) error {
	tree, err := filepath.Abs(d.tree)
	if err != nil {
		return err
	}
	d.tree = tree
	names, err := listFiles(ctx, tree)
	if err != nil {
		return err
	}
	d.files = chooseFiles(names, taskCount)
	d.expected = make(map[string]string)
	for _, name := range d.files {
		if _, ok := d.expected[name]; ok {
			continue
		}
		if d.expected[name], err = expectedOutput(ctx, tree, name); err != nil {
			return err
		}
	}
	d.screen.printf("%d tasks over %d of the repository's files: sha256sum of the file and of gzip -n of it", taskCount, len(d.expected))
	return nil
}

// startCluster starts the masters and the workers.
func (d *demoRun) startCluster(ctx context.Context) error {
	if err := d.cluster.Start(); err != nil {
		return err
	}
	for _, m := range d.cluster.Masters() {
		d.screen.printf("master %s on %s and http://%s, pid %d", m.Name, m.GRPC, m.HTTP, m.Process().PID())
	}
	leader, err := d.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	d.screen.printf("%s leads", leader.Name)
	for _, id := range []string{"w1", "w2", "w3"} {
		w, err := d.cluster.Worker(id, d.cluster.Addrs(), "--slots", "4")
		if err != nil {
			return err
		}
		d.screen.printf("worker %s, pid %d", id, w.PID())
	}
	return nil
}

// submitAll submits every task through the SDK. It keeps several calls in flight, even while there
// is no leader.
func (d *demoRun) submitAll(ctx context.Context) error {
	c, err := client.New(client.Config{Masters: d.cluster.Addrs()})
	if err != nil {
		return err
	}
	defer c.Close()
	var next atomic.Int64
	var callers sync.WaitGroup
	errs := make([]error, submitters)
	for caller := range submitters {
		callers.Go(func() {
			for i := int(next.Add(1)) - 1; i < taskCount && errs[caller] == nil; i = int(next.Add(1)) - 1 {
				errs[caller] = d.submit(ctx, c, i)
			}
		})
	}
	callers.Wait()
	return errors.Join(errs...)
}

func (d *demoRun) submit(ctx context.Context, c *client.Client, i int) error {
	if i >= killBeforeSubmit-1 {
		select {
		case <-d.killed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	body, err := commandPayload(d.tree, d.files[i])
	if err != nil {
		return err
	}
	receipt, err := c.Submit(ctx, client.Task{Kind: "command", Payload: body, ContentType: "application/json"})
	if err != nil {
		return err
	}
	d.mu.Lock()
	d.acked = append(d.acked, ackedTask{receipt.ID, d.files[i]})
	d.mu.Unlock()
	return nil
}

// killLeader kills the leader once enough tasks are completed, waits for the next
// one, starts the killed master again and waits until it has caught up.
func (d *demoRun) killLeader(ctx context.Context) error {
	if err := d.waitForCompletions(ctx, killAfterCompletions); err != nil {
		return err
	}
	leader, err := d.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	d.screen.printf("kill -9 %d: that was %s, the leader, with %d of %d tasks completed", leader.Process().PID(), leader.Name, d.completed(), taskCount)
	if err := leader.Kill(); err != nil {
		return err
	}
	killedAt := time.Now()
	d.mu.Lock()
	d.kills++
	d.mu.Unlock()
	close(d.killed)
	newLeader, err := d.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	d.screen.printf("%s leads, %d ms after the kill", newLeader.Name, time.Since(killedAt).Milliseconds())
	if err := leader.Start(); err != nil {
		return err
	}
	d.screen.printf("%s is started again, pid %d", leader.Name, leader.Process().PID())
	if err := d.cluster.AwaitCatchUp(ctx, leader); err != nil {
		return err
	}
	d.screen.printf("%s has caught up and follows %s", leader.Name, newLeader.Name)
	return nil
}

// waitForCompletions polls the workers' journals until they hold n completed tasks.
func (d *demoRun) waitForCompletions(ctx context.Context, n int) error {
	var readErr error
	err := localcluster.Poll(ctx, pollInterval, fmt.Sprintf("%d tasks are completed", n), func() bool {
		readErr = d.readJournals()
		return readErr != nil || d.completed() >= n
	})
	return errors.Join(err, readErr)
}

func (d *demoRun) readJournals() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	lines, err := d.cluster.Settled()
	if err != nil {
		return err
	}
	d.tally.Add(lines...)
	d.screen.progress(d.tally.Completed(), taskCount)
	return nil
}

func (d *demoRun) completed() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tally.Completed()
}

// close stops the workers gracefully, and kills the masters, whose data is discarded anyway.
func (d *demoRun) close() error {
	return errors.Join(d.cluster.StopWorkers(), d.cluster.Close())
}

// verify compares the record of every acknowledged task with its expected result.
func (d *demoRun) verify(ctx context.Context) (verdict, error) {
	v := verdict{submitted: len(d.acked), completed: d.tally.Completed(), leaderKills: d.kills}
	v.duplicates = len(d.tally.Duplicates())
	v.gap = d.tally.Gap(time.Time{}, time.Time{})
	c, err := client.New(client.Config{Masters: d.cluster.Addrs()})
	if err != nil {
		return v, err
	}
	defer c.Close()
	seen := make(map[uint64]bool)
	for _, a := range d.acked {
		if !d.tally.Has(a.id) || seen[a.id] {
			v.lost++ // never completed, or two submits got the same task id
			continue
		}
		seen[a.id] = true
		t, err := c.Get(ctx, a.id)
		if err != nil {
			return v, fmt.Errorf("read the result of task %d: %w", a.id, err)
		}
		if t.GetState() != taskraftv1.TaskState_SUCCEEDED || !resultMatches(t.GetResult(), d.expected[a.file]) {
			d.screen.printf("wrong: task %d on %s is %v with result %q", a.id, a.file, t.GetState(), t.GetResult())
			v.wrong++
		}
	}
	return v, nil
}
