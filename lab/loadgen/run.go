package loadgen

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/measure"
	"github.com/taskraft/taskraft/lab/shape"
	"github.com/taskraft/taskraft/verify/checker"
)

// Config describes the load, and the cluster to put it on.
type Config struct {
	Masters   []string
	Caller    client.Config // the settings of the producers' clients; the workers use only its credentials
	Producers int           // goroutines that submit, each making one call at a time
	Batch     int           // tasks per call; 1 uses the unary submit
	// Clients is how many connections the producers share. 0 means one. A client combines
	// concurrent unary submits, so only separate clients make the masters handle one task per call.
	Clients int
	// Rate is how many tasks per second the producers submit in total. 0 means as many as the
	// backlog allows.
	Rate int
	// Shape selects the tasks' other fields. If tasks of that shape are never due, no worker
	// starts, and the run measures only submits.
	Shape   shape.Shape
	Workers int
	Slots   int // the total for all workers; at least one for each
	Payload int // the payload size in bytes
	Queues  int // the number of queues to spread the tasks over; 0 means one
	Keys    int // the number of concurrency keys to spread the tasks over; 0 means none
	// Backlog limits the tasks that are submitted but not completed. If it is 0, backlogSize
	// chooses a default.
	Backlog int
	// Prepare, if not nil, is called with each of the run's queues before anything is submitted to it.
	Prepare func(ctx context.Context, c *client.Client, queue string) error
	// Fill submits the whole backlog before any worker starts. The backlog then stays at that size,
	// because each completion admits the next task.
	Fill bool
	// Filled, if not nil, is called after the backlog is filled and before the workers start.
	Filled   func(context.Context) error
	Warmup   time.Duration
	Duration time.Duration
	// During, if not nil, runs while the load is measured. The measurement then lasts until During
	// returns, instead of for Duration.
	During func(context.Context, *Gaps) error
	// Submitted, if not nil, is called for every measured submit call. It is called from several
	// goroutines.
	Submitted func(took time.Duration)
	// Follow is the maximum number of tasks whose history is recorded. Whenever there are more,
	// every second task is dropped from the sample.
	Follow int
	// Progress is called about once a second.
	Progress func(Progress)
	Logger   *slog.Logger
}

// Progress is the current status of a run.
type Progress struct {
	Phase      string // fill, warm-up, measure, drain
	Elapsed    time.Duration
	PerSecond  float64 // completions per second since the previous report
	Unfinished int64   // tasks that are acknowledged but not completed
	SubmitP99  time.Duration
}

// Report holds the results of a run.
type Report struct {
	Elapsed              time.Duration // the duration of the measurement
	Completed, Submitted uint64        // tasks during the measurement
	// Submits holds the latencies of the submit calls. Starts holds the times from the start of a
	// submit call until the task's handler started.
	Submits, Starts *measure.Histogram
	Unfinished      int64    // tasks that were acknowledged but not completed at the end of the measurement
	Acknowledged    uint64   // tasks in the whole run
	Lost            int      // tasks that were acknowledged but never completed
	LostIDs         []uint64 // a sample of the lost tasks
	Duplicates      uint64   // completions of tasks that were completed before
	Uncertain       uint64   // tasks whose submit had no definite outcome
	Refusals        uint64   // reports that were not confirmed as completions, usually because they came too late
	Errors          uint64   // failed submit calls
	LastError       error
	History         *checker.History // nil unless Config.Follow is set
}

const (
	// finalSubmitTimeout is how long the submits that are in progress may take after the
	// measurement.
	finalSubmitTimeout = 30 * time.Second
	// drainTimeout is how long the drain waits without any completion.
	drainTimeout       = 15 * time.Second
	maxReportedLostIDs = 10
)

// loadRun holds the state of one call of Run or Preload.
type loadRun struct {
	cfg          Config
	clients      clientPool
	queues       []string
	epoch        time.Time
	ledger       ledger
	recorder     *historyRecorder
	backlogLimit *measure.Semaphore
	gaps         *Gaps

	phase                                atomic.Pointer[string] // the name of the current phase, for progress reports
	measuring                            atomic.Bool
	submitLatency, startLatency          *measure.Histogram
	lastTaskNumber, submitted, completed atomic.Uint64
	uncertain, rejections, errors        atomic.Uint64
	lastError                            atomic.Pointer[error]
}

func (r *loadRun) now() time.Duration { return time.Since(r.epoch) }

func (r *loadRun) recordError(err error) {
	r.errors.Add(1)
	r.lastError.Store(&err)
}

// backlogSize returns the limit on unfinished tasks. The default is large enough that no slot waits
// for a producer, and small enough that tasks hardly wait for a slot.
func (c *Config) backlogSize() int {
	if c.Backlog > 0 {
		return max(c.Backlog, c.Batch)
	}
	if c.Rate > 0 || !c.Shape.Runs() { // completions do not pace these producers
		return math.MaxInt32
	}
	return max(2*c.Slots, c.Slots+c.Producers*c.Batch)
}

// Run puts the load on the cluster. It returns an error if the run could not be carried out. Lost
// tasks are not an error, and are listed in the report.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	r, err := newLoadRun(cfg)
	if err != nil {
		return nil, err
	}
	defer r.clients.close()
	return r.run(ctx)
}

func newLoadRun(cfg Config) (*loadRun, error) {
	pool, err := newClientPool(&cfg)
	if err != nil {
		return nil, err
	}
	var suffix [4]byte
	rand.Read(suffix[:])
	now := time.Now()
	r := &loadRun{
		cfg: cfg, clients: pool, epoch: now,
		ledger: ledger{chunks: make(map[uint64]*ledgerChunk)}, recorder: newHistoryRecorder(cfg.Follow, now), gaps: &Gaps{epoch: now},
		submitLatency: new(measure.Histogram), startLatency: new(measure.Histogram), backlogLimit: measure.NewSemaphore(cfg.backlogSize()),
	}
	for i := range max(cfg.Queues, 1) {
		r.queues = append(r.queues, fmt.Sprintf("bench-%s-%d", hex.EncodeToString(suffix[:]), i))
	}
	return r, nil
}

func (r *loadRun) run(ctx context.Context) (*Report, error) {
	for i := 0; r.cfg.Prepare != nil && i < len(r.queues); i++ {
		if err := r.cfg.Prepare(ctx, r.clients[0], r.queues[i]); err != nil {
			return nil, fmt.Errorf("prepare queue %s: %w", r.queues[i], err)
		}
	}
	workCtx, stopWorkers := context.WithCancel(context.WithoutCancel(ctx))
	defer stopWorkers()
	failed := make(chan error, r.cfg.Workers)
	var workers sync.WaitGroup
	loadCtx, stopLoad := context.WithCancelCause(ctx)
	defer stopLoad(nil)
	callCtx, cancelCalls := context.WithCancel(ctx)
	defer cancelCalls()
	var producers sync.WaitGroup
	for i := range r.cfg.Producers {
		producers.Go(func() { r.newProducer(i).produce(loadCtx, callCtx) })
	}
	go func() {
		select {
		case err := <-failed:
			stopLoad(err)
		case <-loadCtx.Done():
		}
	}()
	r.setPhase("start")
	stopProgress := r.startProgressReports(ctx)
	err := r.fill(loadCtx)
	var elapsed time.Duration
	var unfinished int64
	if err == nil {
		if r.cfg.Shape.Runs() {
			r.startWorkers(workCtx, &workers, failed)
		}
		elapsed, err = r.measure(loadCtx)
		unfinished = r.ledger.unfinished()
	}
	stopLoad(errors.New("measured"))
	cancelTimer := time.AfterFunc(finalSubmitTimeout, cancelCalls)
	producers.Wait()
	cancelTimer.Stop()
	if err == nil && r.cfg.Shape.Runs() {
		r.setPhase("drain")
		err = r.drain(ctx)
	}
	var history *checker.History
	if err == nil {
		history, err = r.recorder.buildHistory(ctx, r.clients[0], r.queues)
	}
	stopProgress()
	stopWorkers()
	workers.Wait()
	if err != nil {
		return nil, err
	}
	rep := r.report(elapsed)
	rep.History, rep.Unfinished = history, unfinished
	if r.cfg.Shape.Runs() {
		rep.LostIDs, rep.Lost = r.ledger.lost(maxReportedLostIDs)
		return rep, nil
	}
	rep.Lost, err = r.countMissingScheduled(ctx, rep.Acknowledged)
	return rep, err
}

// countMissingScheduled returns how many of the acknowledged tasks are missing from the run's queues.
func (r *loadRun) countMissingScheduled(ctx context.Context, acknowledged uint64) (int, error) {
	queues, err := r.clients[0].Queues(ctx, client.WithLinearizable())
	if err != nil {
		return 0, fmt.Errorf("count the scheduled tasks: %w", err)
	}
	missing := int(acknowledged)
	for _, q := range queues {
		if slices.Contains(r.queues, q.GetName()) {
			missing -= int(q.GetScheduled() + q.GetReady())
		}
	}
	// The count can be negative, because a submit that was never acknowledged may still have
	// created its tasks.
	return max(missing, 0), nil
}

// startWorkers starts the workers.
func (r *loadRun) startWorkers(ctx context.Context, workers *sync.WaitGroup, failed chan<- error) {
	for i := range r.cfg.Workers {
		slots := r.cfg.Slots / r.cfg.Workers
		if i < r.cfg.Slots%r.cfg.Workers {
			slots++
		}
		workers.Go(func() {
			if err := r.runWorker(ctx, i, slots); err != nil {
				failed <- fmt.Errorf("worker %d: %w", i, err)
			}
		})
	}
}

// fill waits until the producers have submitted the backlog.
func (r *loadRun) fill(ctx context.Context) error {
	if !r.cfg.Fill {
		return nil
	}
	r.setPhase("fill")
	full := int64(r.cfg.backlogSize() / r.cfg.Batch * r.cfg.Batch)
	for r.ledger.unfinished() < full {
		if err := sleep.For(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
	if r.cfg.Filled == nil {
		return nil
	}
	return r.cfg.Filled(ctx)
}

// measure warms up and measures, and returns how long the measurement took.
func (r *loadRun) measure(ctx context.Context) (time.Duration, error) {
	r.setPhase("warm-up")
	if err := sleep.For(ctx, r.cfg.Warmup); err != nil {
		return 0, err
	}
	r.setPhase("measure")
	start := time.Now()
	r.measuring.Store(true)
	defer r.measuring.Store(false)
	if r.cfg.During == nil {
		err := sleep.For(ctx, r.cfg.Duration)
		return time.Since(start), err
	}
	err := r.cfg.During(ctx, r.gaps)
	return time.Since(start), err
}

func (r *loadRun) setPhase(phase string) { r.phase.Store(&phase) }

// drain waits until every acknowledged task is completed, or until no task has completed for
// drainTimeout.
func (r *loadRun) drain(ctx context.Context) error {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	start := time.Now()
	for r.ledger.unfinished() > 0 && (r.gaps.SinceLastCompletion() < drainTimeout || time.Since(start) < drainTimeout) {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// startProgressReports calls Config.Progress once a second, until stop is called.
func (r *loadRun) startProgressReports(ctx context.Context) (stop func()) {
	if r.cfg.Progress == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		ticker := time.NewTicker(time.Second)
		defer ticker.Stop()
		_, before, _ := r.ledger.totals()
		then := time.Now()
		for {
			select {
			case <-ticker.C:
			case <-ctx.Done():
				return
			}
			_, done, _ := r.ledger.totals()
			p := Progress{
				Phase: *r.phase.Load(), Elapsed: r.now(), Unfinished: r.ledger.unfinished(),
				PerSecond: float64(done-before) / time.Since(then).Seconds(), SubmitP99: r.submitLatency.Quantile(0.99),
			}
			before, then = done, time.Now()
			r.cfg.Progress(p)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (r *loadRun) report(elapsed time.Duration) *Report {
	acked, _, duplicates := r.ledger.totals()
	rep := &Report{
		Elapsed: elapsed, Completed: r.completed.Load(), Submitted: r.submitted.Load(), Submits: r.submitLatency, Starts: r.startLatency,
		Acknowledged: acked, Duplicates: duplicates,
		Uncertain: r.uncertain.Load(), Refusals: r.rejections.Load(), Errors: r.errors.Load(),
	}
	if err := r.lastError.Load(); err != nil {
		rep.LastError = *err
	}
	return rep
}
