package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

// effectLedger counts the effects of an application's jobs, and notices a job that runs beside itself.
type effectLedger struct {
	mu       sync.Mutex
	effects  map[string]int
	running  map[string]bool
	overlaps []string
}

// work spends the time d on a job without looking at any context, and then records its effect.
func (l *effectLedger) work(job, effect string, d time.Duration) {
	l.mu.Lock()
	if l.running[job] {
		l.overlaps = append(l.overlaps, job)
	}
	l.running[job] = true
	l.mu.Unlock()
	<-time.After(d)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running[job] = false
	l.effects[effect]++
}

func (l *effectLedger) count(effect string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.effects[effect]
}

func (l *effectLedger) isRunning(job string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.running[job]
}

func withShortTimeout(t *client.Task) { t.Timeout = 2 * time.Second }

func withUniqueKey(key string) task.Option { return func(t *client.Task) { t.UniqueKey = key } }

var (
	chargeJob  = task.Define[string, bool]("charge", withShortTimeout) // slower than its timeout
	fetchJob   = task.Define[string, bool]("fetch", withShortTimeout)  // hangs once
	mailJob    = task.Define[string, bool]("mail")
	smsJob     = task.Define[string, bool]("sms")
	pollJob    = task.Define[int, bool]("poll")      // submits its successor
	reportJob  = task.Define[string, bool]("report") // slower than its schedule
	cleanupJob = task.Define[string, bool]("cleanup")
)

// plainApp is an application that sets no option beyond a timeout.
type plainApp struct {
	client  *client.Client
	masters []string
	ledger  *effectLedger
	hasHung atomic.Bool
	unhang  <-chan struct{}
}

func (p *plainApp) handlers() map[string]worker.Handler {
	simple := func(d *task.Definition[string, bool], duration time.Duration) task.Route {
		return task.Handle(d, func(_ context.Context, in string) (bool, error) {
			p.ledger.work(d.Kind()+" "+in, d.Kind()+" "+in, duration)
			return true, nil
		})
	}
	return task.Handlers(
		simple(chargeJob, 5*time.Second), simple(mailJob, 0), simple(smsJob, 0), simple(reportJob, 1500*time.Millisecond), simple(cleanupJob, 0),
		task.Handle(fetchJob, func(_ context.Context, in string) (bool, error) {
			if !p.hasHung.Swap(true) {
				<-p.unhang
				return false, context.Canceled
			}
			p.ledger.work("fetch", "fetch "+in, 0)
			return true, nil
		}),
		task.Handle(pollJob, func(ctx context.Context, page int) (bool, error) {
			if page < 3 {
				if _, err := pollJob.Submit(ctx, p.client, page+1, withUniqueKey("feed")); err != nil {
					return false, err
				}
			}
			p.ledger.work("poll", fmt.Sprint("poll ", page), 100*time.Millisecond)
			return true, nil
		}),
	)
}

// deploy starts a worker of a version that declares a schedule for each of the periodic jobs.
func (p *plainApp) deploy(t *testing.T, periodic ...*task.Definition[string, bool]) (stop func()) {
	cfg := worker.Config{Masters: p.masters, Slots: 16, Handlers: p.handlers(), Logger: slog.New(slog.DiscardHandler)}
	for _, d := range periodic {
		run, err := d.Task("run")
		must(t, err)
		cfg.Schedules = append(cfg.Schedules, client.Schedule{Name: d.Kind(), Cron: "@every 1s", Task: run})
	}
	ctx, cancel := context.WithCancel(context.Background())
	exited := make(chan error, 1)
	go func() { exited <- worker.Run(ctx, cfg) }()
	stop = sync.OnceFunc(func() {
		cancel()
		must(t, <-exited)
	})
	t.Cleanup(stop)
	return stop
}

func TestPlainApplicationIsRightWithDefaults(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 3*time.Minute)
	ledger := &effectLedger{effects: map[string]int{}, running: map[string]bool{}}
	unhang := make(chan struct{})
	app := &plainApp{client: cl, masters: c.Addrs(), ledger: ledger, unhang: unhang}
	var ids []uint64
	keep := func(r client.Receipt, err error) {
		t.Helper()
		must(t, err)
		ids = append(ids, r.ID)
	}
	await := func(what string, isTrue func() bool) {
		t.Helper()
		must(t, localcluster.Poll(ctx, 20*time.Millisecond, what, isTrue))
	}
	awaitSuccesses := func() {
		t.Helper()
		for _, id := range ids {
			record, err := cl.Wait(ctx, id)
			must(t, err)
			must(t, client.Success(record))
		}
	}
	schedule := func(name string) *taskraftv1.Schedule {
		t.Helper()
		s, err := cl.Schedule(ctx, name, 1)
		must(t, err)
		return s
	}

	// Jobs that share a key wait for the first worker. Only the repeat of one kind is a duplicate.
	keep(mailJob.Submit(ctx, cl, "order 7", withUniqueKey("order-7")))
	keep(mailJob.Submit(ctx, cl, "order 7", withUniqueKey("order-7")))
	keep(smsJob.Submit(ctx, cl, "order 7", withUniqueKey("order-7")))
	keep(pollJob.Submit(ctx, cl, 1, withUniqueKey("feed")))
	keep(chargeJob.Submit(ctx, cl, "order 7"))
	keep(fetchJob.Submit(ctx, cl, "rates"))
	stopFirst := app.deploy(t, reportJob, cleanupJob)
	awaitSuccesses()
	close(unhang)
	await("the last page and a cleanup", func() bool { return ledger.count("poll 3") > 0 && ledger.count("cleanup run") > 0 })

	// A deployment during a slow job removes a schedule.
	keep(chargeJob.Submit(ctx, cl, "order 8"))
	await("the second charge", func() bool { return ledger.isRunning("charge order 8") })
	stopSecond := app.deploy(t, reportJob)
	stopFirst()
	await("a dormant schedule", func() bool { return schedule("cleanup").GetDormantSince() != nil })

	// A rollback brings the schedule back.
	cleanups := ledger.count("cleanup run")
	stopThird := app.deploy(t, reportJob, cleanupJob)
	stopSecond()
	await("another cleanup", func() bool { return ledger.count("cleanup run") > cleanups+1 })

	// The leader dies during a slow job.
	keep(chargeJob.Submit(ctx, cl, "order 9"))
	await("the third charge", func() bool { return ledger.isRunning("charge order 9") })
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	awaitSuccesses()

	// Without workers, the schedules stay awake, and their runs do not pile up. A run that the stopping worker has
	// handed back stays beside the latest run.
	stopThird()
	sleepFor(t, 4*time.Second)
	for _, name := range []string{"report", "cleanup"} {
		if s := schedule(name); s.GetDormantSince() != nil || s.GetActiveCount() < 1 || s.GetActiveCount() > 2 {
			t.Errorf("schedule %s without workers: %d waiting runs, dormant since %v", name, s.GetActiveCount(), s.GetDormantSince())
		}
	}
	reports := ledger.count("report run")
	stopFourth := app.deploy(t, reportJob, cleanupJob)
	await("another report", func() bool { return ledger.count("report run") > reports })
	stopFourth()

	got := maps.Clone(ledger.effects)
	delete(got, "report run")
	delete(got, "cleanup run")
	want := map[string]int{
		"mail order 7": 1, "sms order 7": 1, "poll 1": 1, "poll 2": 1, "poll 3": 1, "fetch rates": 1,
		"charge order 7": 1, "charge order 8": 1, "charge order 9": 1,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("effects (-want +got):\n%s", diff)
	}
	if len(ledger.overlaps) > 0 {
		t.Errorf("these jobs ran beside themselves: %q", ledger.overlaps)
	}
	for dead, err := range cl.List(ctx, "state=DEAD", client.WithLinearizable()) {
		t.Errorf("task %d is DEAD: %s %v", dead.GetId(), dead.GetError(), err)
	}
}
