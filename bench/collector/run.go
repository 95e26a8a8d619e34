package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	queueName    = "rows"
	warmupTasks  = 4000
	submitSize   = 1000
	pollInterval = 50 * time.Millisecond
	runTimeout   = 10 * time.Minute
)

// load is a backlog of tasks of one kind: "single" or "collected".
type load struct {
	kind  string
	tasks int
	// warmupRounds is how many backlogs of warmupTasks come first. A worker's heap takes a second or
	// two to reach its size, which would otherwise look like an effect of the backlog.
	warmupRounds int
}

// cpuTimes is the user and system time of each part.
type cpuTimes struct{ worker, postgres, masters time.Duration }

func (t cpuTimes) total() time.Duration { return t.worker + t.postgres + t.masters }

// figures is the result of a run. The CPU times are per task.
type figures struct {
	cpuTimes
	rowsPerInsert float64
	peakBytes     int64 // the worker's highest resident memory
}

// run measures one load with new masters, a new worker and an empty table.
type run struct {
	options
	load     load
	sdk      string
	postgres peer.Servers

	cluster *localcluster.Cluster
	client  *client.Client
	worker  *localcluster.Process
}

func (r *run) measure(ctx context.Context, parent string) (got figures, err error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	url := "postgres://bench@" + r.postgres.Addrs[0] + "/postgres?sslmode=disable"
	db, err := pgx.Connect(ctx, url)
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, db.Close(ctx)) }()
	if _, err := db.Exec(ctx, "DROP TABLE IF EXISTS events; CREATE TABLE events (id bigint PRIMARY KEY, name text NOT NULL)"); err != nil {
		return got, err
	}
	dir, err := os.MkdirTemp(parent, r.sdk)
	if err != nil {
		return got, err
	}
	defer func() { err = errors.Join(err, r.stop()) }()
	if err := r.start(ctx, dir, url); err != nil {
		return got, err
	}

	for round := 1; round <= r.load.warmupRounds; round++ {
		if _, err := r.workOff(ctx, -round*warmupTasks, warmupTasks); err != nil {
			return got, err
		}
	}
	used, err := r.workOff(ctx, 0, r.load.tasks)
	if err != nil {
		return got, err
	}
	n := time.Duration(r.load.tasks)
	got.cpuTimes = cpuTimes{used.worker / n, used.postgres / n, used.masters / n}

	// Each insert is a transaction, whose id is in the column xmin of its rows.
	var rows, inserts int
	if err := db.QueryRow(ctx, "SELECT count(*), count(DISTINCT xmin::text) FROM events WHERE id >= 0").Scan(&rows, &inserts); err != nil {
		return got, err
	}
	if rows != r.load.tasks {
		return got, fmt.Errorf("the table has %d rows, want %d\n%s", rows, r.load.tasks, r.worker.LogTail(2<<10))
	}
	got.rowsPerInsert = float64(rows) / float64(inserts)
	got.peakBytes = r.worker.Usage().PeakRSS
	return got, nil
}

// start starts the masters, the client and the worker.
func (r *run) start(ctx context.Context, dir, databaseURL string) error {
	binary, err := filepath.Abs(r.taskraft)
	if err != nil {
		return err
	}
	if r.cluster, err = localcluster.NewCluster(binary, dir, r.masters); err != nil {
		return err
	}
	if err := r.cluster.Start(); err != nil {
		return err
	}
	leader, err := r.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	if r.client, err = client.New(client.Config{Masters: r.cluster.Addrs()}); err != nil {
		return err
	}
	command := workerCommands[r.sdk]
	path, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	r.worker, err = localcluster.Start(localcluster.Spec{
		Name: r.sdk, Path: path, Args: command[1:], Log: filepath.Join(dir, "worker.log"),
		Env: []string{
			"DATABASE_URL=" + databaseURL, "TASKRAFT_MASTERS=" + strings.Join(r.cluster.Addrs(), ","), "TASKRAFT_HTTP=" + leader.HTTP,
			"PYTHONPATH=sdk/python", "PYTHONPYCACHEPREFIX=.tools/pycache",
		},
	})
	return err
}

// stop ends whatever start has started.
func (r *run) stop() (err error) {
	if r.worker != nil {
		err = r.worker.Kill()
	}
	if r.client != nil {
		err = errors.Join(err, r.client.Close())
	}
	if r.cluster != nil {
		err = errors.Join(err, r.cluster.Close())
	}
	return err
}

// workOff fills the paused queue with count tasks, whose rows have the ids from first on. It returns
// the CPU time from resuming the queue until all tasks have finished.
func (r *run) workOff(ctx context.Context, first, count int) (used cpuTimes, err error) {
	if _, err := r.client.PauseQueue(ctx, queueName); err != nil {
		return used, err
	}
	for done := 0; done < count; done += submitSize {
		tasks := make([]client.Task, min(submitSize, count-done))
		for i := range tasks {
			id := first + done + i
			payload := fmt.Appendf(nil, `{"id":%d,"name":"event %d"}`, id, id)
			tasks[i] = client.Task{Queue: queueName, Kind: r.load.kind, Payload: payload, ContentType: "application/json", MaxAttempts: 1}
		}
		if _, err := r.client.SubmitMany(ctx, tasks); err != nil {
			return used, err
		}
	}
	before, err := r.readCPUTimes()
	if err != nil {
		return used, err
	}
	if _, err := r.client.ResumeQueue(ctx, queueName); err != nil {
		return used, err
	}
	err = localcluster.Poll(ctx, pollInterval, "an empty queue", func() bool {
		q, err := r.client.Queue(ctx, queueName)
		return !r.worker.Running() || (err == nil && q.GetReady()+q.GetRunning() == 0)
	})
	if err != nil || !r.worker.Running() {
		return used, errors.Join(err, fmt.Errorf("the worker has not finished its tasks:\n%s", r.worker.LogTail(2<<10)))
	}
	after, err := r.readCPUTimes()
	return cpuTimes{after.worker - before.worker, after.postgres - before.postgres, after.masters - before.masters}, err
}

func (r *run) readCPUTimes() (cpuTimes, error) {
	var masterPIDs []int
	for _, m := range r.cluster.Masters() {
		masterPIDs = append(masterPIDs, m.Process().PID())
	}
	worker, workerErr := peer.TotalCPUTime([]int{r.worker.PID()})
	postgres, postgresErr := peer.TotalCPUTime(r.postgres.PIDs)
	masters, mastersErr := peer.TotalCPUTime(masterPIDs)
	return cpuTimes{worker, postgres, masters}, errors.Join(workerErr, postgresErr, mastersErr)
}
