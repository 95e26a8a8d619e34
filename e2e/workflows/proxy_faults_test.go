package workflows

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/ingress"
	"github.com/taskraft/taskraft/worker"
)

// proxyFault is a row of the table of proxy behaviors that every SDK must pass.
type proxyFault struct {
	name     string
	behavior ingress.Behavior
	outage   time.Duration // from the start of each round
	silence  bool          // the open streams go silent at the start of each round
}

var proxyFaults = []proxyFault{
	// As Traefik does while it has no route. It lasts longer than a wrong address is tried.
	{name: "no-route", behavior: ingress.Behavior{Statuses: []int{404}}, outage: 4 * time.Second},
	{name: "own-pages", behavior: ingress.Behavior{Statuses: []int{200, 302, 400, 401, 403, 409, 429}}, outage: 2 * time.Second},
	// As Cloudflare does when its connection to a master breaks.
	{name: "lost-responses", behavior: ingress.Behavior{Statuses: []int{500, 520, 524}, AfterForwarding: true}, outage: 2 * time.Second},
	// As Envoy does after 15 s.
	{name: "request-limit", behavior: ingress.Behavior{RequestLimit: 2 * time.Second}},
	{name: "request-limit-without-websockets", behavior: ingress.Behavior{RequestLimit: 2 * time.Second, NoWebSockets: true}},
	{name: "connection-limit", behavior: ingress.Behavior{RequestLimit: 2 * time.Second, LimitsWebSockets: true}},
	{name: "silent-backend", silence: true},
}

// proxyPatience is how long a client behind a request limit looks for a master. It is shorter than
// the slow task, so that a series of long polls that the proxy cuts short would use it up.
const proxyPatience = 8 * time.Second

// proxyRound is what a producer does in one round. It submits quickTasks, five a second, and waits
// for their results. It also submits one task that takes the time slow, and waits for that in every
// way that its SDK has. All tasks have one attempt.
type proxyRound struct {
	quickTasks   int
	quickTimeout time.Duration
	slow         time.Duration
}

// proxiedApp is a worker and a producer in one SDK. It plays a round.
type proxiedApp func(proxyRound) error

// TestProxyFaults runs every SDK behind every proxy behavior, and then again while the leader is
// killed. No call may fail, and each task must be created once and succeed.
func TestProxyFaults(t *testing.T) {
	s := prepareEnv(t, nil)
	s.startMasters(t, "")
	ctx, cancel := context.WithTimeout(t.Context(), *caseTimeout)
	defer cancel()
	var masters []string
	for _, m := range s.Masters() {
		masters = append(masters, m.HTTP)
	}
	var rows []*proxyRow
	for _, fault := range proxyFaults {
		row := &proxyRow{proxyFault: fault, proxy: ingress.StartFaulty(masters, fault.behavior), apps: map[string]proxiedApp{}}
		t.Cleanup(row.proxy.Close)
		row.startApps(ctx, t, s.Dir())
		rows = append(rows, row)
	}
	playAll := func(play func(*proxyRow)) {
		var wg sync.WaitGroup
		for _, row := range rows {
			wg.Go(func() { play(row) })
		}
		wg.Wait()
		if t.Failed() {
			t.FailNow()
		}
	}

	playAll(func(row *proxyRow) { row.play(t, proxyRound{quickTasks: 1, quickTimeout: time.Minute}) })
	playAll(func(row *proxyRow) {
		round := proxyRound{quickTasks: 10, quickTimeout: time.Minute, slow: time.Second}
		if row.behavior.RequestLimit > 0 {
			round.slow = proxyPatience + 2*row.behavior.RequestLimit
		}
		if row.silence {
			round.quickTimeout = 3 * time.Second // these time out before the worker notices
		}
		row.beginFault()
		row.play(t, round)
	})
	leader, err := s.Leader(ctx)
	must(t, err)
	midRound := rows[0].submitted + 3
	var killing sync.WaitGroup
	killing.Go(func() {
		awaitSubmits(ctx, s.client, "request-limit.python", midRound)
		if err := leader.Kill(); err != nil {
			t.Error(err)
		}
	})
	playAll(func(row *proxyRow) {
		row.beginFault()
		row.play(t, proxyRound{quickTasks: 10, quickTimeout: time.Minute, slow: time.Second})
	})
	killing.Wait()

	for _, row := range rows {
		for queue := range row.apps {
			q, err := s.client.Queue(ctx, queue)
			must(t, err)
			if q.GetSubmittedTotal() != row.submitted || q.GetSucceeded() != row.submitted {
				t.Error(invariant.Violation("S1", "%s: %d submits have created %d tasks, and %d have succeeded",
					queue, row.submitted, q.GetSubmittedTotal(), q.GetSucceeded()))
			}
		}
		if row.name == "no-route" && row.proxy.Polls() > 0 {
			t.Errorf("%s: a worker has taken the outage for a proxy without WebSockets", row.name)
		}
	}
}

// awaitSubmits returns when a queue has had so many submits, or when ctx is done.
func awaitSubmits(ctx context.Context, c *client.Client, queue string, count uint64) {
	for ctx.Err() == nil {
		if q, err := c.Queue(ctx, queue); err == nil && q.GetSubmittedTotal() >= count {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// proxyRow is a proxy with one application in each SDK behind it.
type proxyRow struct {
	proxyFault
	proxy     *ingress.FaultyProxy
	apps      map[string]proxiedApp // by their queues
	submitted uint64                // by each application
}

func (row *proxyRow) startApps(ctx context.Context, t *testing.T, dir string) {
	for _, language := range languages {
		queue := row.name + "." + language
		switch language {
		case "go":
			if !row.behavior.NoWebSockets { // its tunnels are WebSockets
				row.apps[queue] = row.startGoApp(ctx, t, queue)
			}
		case "python":
			row.apps[queue] = row.startProcessApp(ctx, t, dir, queue, sdkPython, "-B", "testdata/proxied.py")
		case "typescript":
			row.apps[queue] = row.startProcessApp(ctx, t, dir, queue, "node", "testdata/proxied.mjs")
		}
	}
}

func (row *proxyRow) beginFault() {
	if row.outage > 0 {
		row.proxy.Outage(row.outage)
	}
	if row.silence {
		row.proxy.Silence()
	}
}

func (row *proxyRow) play(t *testing.T, round proxyRound) {
	row.submitted += uint64(round.quickTasks + 1)
	var wg sync.WaitGroup
	for queue, app := range row.apps {
		wg.Go(func() {
			if err := app(round); err != nil {
				t.Errorf("%s: %v", queue, err)
			}
		})
	}
	wg.Wait()
}

func (row *proxyRow) startProcessApp(ctx context.Context, t *testing.T, dir, queue string, argv ...string) proxiedApp {
	patience := time.Minute
	if row.behavior.RequestLimit > 0 {
		patience = proxyPatience
	}
	logPath := filepath.Join(dir, queue+".log")
	log, err := os.Create(logPath)
	must(t, err)
	defer log.Close()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + os.Getenv("HOME"), "PYTHONPATH=" + repoRoot + "/sdk/python",
		"TASKRAFT_HTTP=" + row.proxy.Addr, "QUEUE=" + queue, fmt.Sprint("PATIENCE=", patience.Seconds()),
	}
	cmd.Stderr = log
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of ctx has killed it
	lines := bufio.NewScanner(output)
	return func(round proxyRound) error {
		_, err := fmt.Fprintln(input, round.quickTasks, round.quickTimeout.Seconds(), round.slow.Seconds())
		if err == nil && lines.Scan() {
			return nil
		}
		said, _ := os.ReadFile(logPath)
		return errors.Join(err, ctx.Err(), fmt.Errorf("the round has not finished:\n%s", said))
	}
}

func (row *proxyRow) startGoApp(ctx context.Context, t *testing.T, queue string) proxiedApp {
	masters := []string{"http://" + row.proxy.Addr}
	quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
	nap := func(_ context.Context, task *worker.Task) (worker.Result, error) {
		d, err := strconv.ParseInt(string(task.Payload), 10, 64)
		time.Sleep(time.Duration(d)) // simulates work
		return worker.Result{}, err
	}
	var running sync.WaitGroup
	running.Go(func() {
		err := worker.Run(ctx, worker.Config{Masters: masters, Queues: []worker.Queue{{Name: queue}}, Slots: 16, Default: nap, Logger: quiet})
		if ctx.Err() == nil {
			t.Errorf("%s: the worker has stopped: %v", queue, err)
		}
	})
	t.Cleanup(running.Wait)
	c, err := client.New(client.Config{Masters: masters, Logger: quiet})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	run := func(d, timeout time.Duration) error {
		receipt, err := c.Submit(ctx, client.Task{Queue: queue, Payload: fmt.Append(nil, int64(d)), MaxAttempts: 1, Timeout: timeout})
		if err == nil {
			_, err = c.Wait(ctx, receipt.ID)
		}
		return err
	}
	return func(round proxyRound) error {
		var calls errgroup.Group
		calls.Go(func() error { return run(round.slow, time.Minute) })
		for range round.quickTasks {
			calls.Go(func() error { return run(0, round.quickTimeout) })
			time.Sleep(200 * time.Millisecond) // simulates a producer's pace
		}
		return calls.Wait()
	}
}
