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

// Config is the load, and the cluster to put it on.
type Config struct {
	Masters   []string
	Caller    client.Config // as whom producers and workers call them
	Producers int           // goroutines that submit, each one call at a time
	Batch     int           // tasks per call; 1 uses the unary submit
	// Clients is how many connections the producers share; 0: one. A client combines concurrent unary
	// submits, so only separate clients make the masters handle one task per call.
	Clients int
	// Rate is how many tasks per second the producers submit together; 0: as many as the backlog allows.
	Rate int
	// Shape selects the tasks' other fields. If its tasks are never due, no worker starts, and the run
	// measures submits alone.
	Shape   shape.Shape
	Workers int
	Slots   int // of all workers together, at least one each
	Payload int // bytes
	Queues  int // over which the tasks are spread; 0: one
	Keys    int // concurrency keys over which they are spread; 0: they have none
	Backlog int // submitted tasks that are not completed; 0: see backlog
	// Prepare, if not nil, is called with each of the run's queues before anything is submitted to it.
	Prepare func(ctx context.Context, c *client.Client, queue string) error
	// Fill submits the whole backlog before any worker starts, and then keeps it at
	// that: each completion makes room for the next task.
	Fill bool
	// Filled, if not nil, is called in between.
	Filled   func(context.Context) error
	Warmup   time.Duration
	Duration time.Duration
	// During, if not nil, runs while the load is measured, which ends when it
	// returns rather than after Duration.
	During func(context.Context, *Gaps) error
	// Submitted, if not nil, is called for every submit call that was measured, from
	// several goroutines.
	Submitted func(took time.Duration)
	// Follow is how many tasks to keep a history of; of more, every other is left out.
	Follow int
	// Progress is called about once a second.
	Progress func(Progress)
	Logger   *slog.Logger
}

// Progress is where a run stands.
type Progress struct {
	Phase      string // fill, warm-up, measure, drain
	Elapsed    time.Duration
	PerSecond  float64 // completions since the last call
	Unfinished int64   // acknowledged, not completed
	SubmitP99  time.Duration
}

// Report is what a run measured.
type Report struct {
	Elapsed              time.Duration      // of the measurement
	Completed, Submitted uint64             // in it
	Submits, Starts      *measure.Histogram // submit call; begin of the submit call to start of the handler
	Unfinished           int64              // acknowledged and not completed when it ended
	Acknowledged         uint64             // in the whole run
	Lost                 int                // acknowledged, never completed
	LostIDs              []uint64           // some of them
	Duplicates           uint64             // completions of tasks that were completed before
	Uncertain            uint64             // tasks whose submit had no definite answer
	Refusals             uint64             // completions that came too late
	Errors               uint64             // failed submit calls
	LastError            error
	History              *checker.History // nil without Follow
}

const (
	// finalSubmitTimeout is how long submits under way may take after the measurement.
	finalSubmitTimeout = 30 * time.Second
	// drainTimeout is how long the drain waits without any completion.
	drainTimeout       = 15 * time.Second
	maxReportedLostIDs = 10
)

type loadRun struct {
	cfg          Config
	clients      clientPool
	queues       []string
	epoch        time.Time
	ledger       ledger
	recorder     *historyRecorder
	backlogLimit *measure.Semaphore
	gaps         *Gaps

	phase                                atomic.Pointer[string] // for Progress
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

// backlogSize is enough that no slot waits for a producer, and little enough that
// tasks hardly wait for a slot.
func (c *Config) backlogSize() int {
	if c.Backlog > 0 {
		return max(c.Backlog, c.Batch)
	}
	if c.Rate > 0 || !c.Shape.Runs() { // completions do not pace these producers
		return math.MaxInt32
	}
	return max(2*c.Slots, c.Slots+c.Producers*c.Batch)
}

// Run puts the load on the cluster. It returns an error when it could not be
// carried out; lost tasks are in the report.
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
	return max(missing, 0), nil // an uncertain submit can add tasks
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

// drain waits until every acknowledged task is completed, or nothing happens any more.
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

// startProgressReports reports once a second until it is stopped.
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
