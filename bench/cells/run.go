package cells

import (
	"context"
	"errors"
	"os"
	"runtime/debug"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/shape"
)

// Plan holds the settings that all runs share.
type Plan struct {
	Warmup   time.Duration
	Measure  time.Duration // duration of a throughput or latency measurement
	Kills    int           // number of leader kills in a Failover run
	Backlog  int           // number of queued tasks in a Backlog run
	Dir      string        // an existing directory on a disk
	Taskraft string        // path of the taskraft binary
	TLS      bool          // Taskraft uses TLS; the other systems never do
	Shape    shape.Shape
	Talk     func(format string, args ...any)
}

// Run measures one cell on one system, in the client mode way. It starts a fresh system, and
// removes its processes and data afterwards. Errors are reported in the result.
func (p *Plan) Run(ctx context.Context, c Cell, s peer.Spec, way string) Result {
	r := Result{Cell: c.Name, System: s.Name, Way: way}
	err := p.run(ctx, c, s, &r)
	switch {
	case errors.Is(err, peer.ErrUnavailable):
		r.Skipped = err.Error()
	case err != nil:
		r.Failed = err.Error()
	}
	return r
}

func (p *Plan) run(ctx context.Context, c Cell, s peer.Spec, r *Result) (err error) {
	dir, err := os.MkdirTemp(p.Dir, s.Name+"-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// Servers that run as another user need access to their data directories.
	if err := os.Chmod(dir, 0o755); err != nil {
		return err
	}
	debug.FreeOSMemory() // keeps the previous run's garbage from slowing this run
	if c.Kind == Backlog {
		c.Room = p.Backlog + c.Producers*c.Batch
	}
	system := s.New(peer.Setup{
		Way: r.Way, Producers: c.Producers, Batch: c.Batch, Slots: c.Slots,
		Failover: c.Kind == Failover, Taskraft: p.Taskraft, TLS: p.TLS, Shape: p.Shape,
	})
	defer func() { err = errors.Join(err, system.Stop()) }()
	if err := system.Start(ctx, dir); err != nil {
		return err
	}
	l, loadCtx := newLoad(ctx, c, system)
	err = p.applyLoad(loadCtx, l, r)
	// A Backlog run does not drain its remaining tasks.
	err = l.stop(loadCtx, c.Kind != Backlog, err)
	l.stats.copyTo(r)
	if c.Kind == Backlog {
		r.Unfinished = 0
	}
	return err
}

// applyLoad starts the producers and consumers, warms up and measures.
func (p *Plan) applyLoad(ctx context.Context, l *load, r *Result) error {
	if l.cell.Kind == Backlog {
		if err := p.fillBacklog(ctx, l, r); err != nil {
			return err
		}
	}
	l.startConsumers(ctx)
	if l.cell.Kind != Backlog {
		if err := l.startProducers(ctx); err != nil {
			return err
		}
	}
	if err := sleep.For(ctx, p.Warmup); err != nil {
		return err
	}
	if l.cell.Kind == Failover {
		return p.measureFailovers(ctx, l, r)
	}
	return p.measure(ctx, l, r)
}

// measure samples resource usage before and after the measurement period, and stores the rates in
// r.
func (p *Plan) measure(ctx context.Context, l *load, r *Result) error {
	before, err := l.sampleUsage(ctx, p.Dir)
	if err != nil {
		return err
	}
	l.stats.measuring.Store(true)
	err = sleep.For(ctx, p.Measure)
	l.stats.measuring.Store(false)
	if err != nil {
		return err
	}
	after, err := l.sampleUsage(ctx, p.Dir)
	if err != nil {
		return err
	}
	done := float64(after.completed - before.completed)
	elapsed := after.at.Sub(before.at).Seconds()
	r.Seconds, r.Lifecycles = round(elapsed, 3), round(done/elapsed, 1)
	if done > 0 {
		r.ServerCPU = round((after.serverCPU-before.serverCPU).Seconds()/done*1e3, 4)
		r.ClientCPU = round((after.clientCPU-before.clientCPU).Seconds()/done*1e3, 4)
		r.Written = round(float64(after.writtenBytes-before.writtenBytes)/1024/done*1e3, 1)
	}
	return nil
}

// usageSample holds a run's cumulative completions and resource usage at one moment.
type usageSample struct {
	at           time.Time
	completed    uint64
	serverCPU    time.Duration
	clientCPU    time.Duration
	writtenBytes uint64 // written to the device that holds the data directory
}

func (l *load) sampleUsage(ctx context.Context, dir string) (a usageSample, err error) {
	if a.serverCPU, err = peer.TotalCPUTime(l.system.PIDs()); err != nil {
		return a, err
	}
	if a.writtenBytes, err = peer.DeviceBytesWritten(dir); err != nil {
		return a, err
	}
	a.clientCPU = peer.OwnCPUTime()
	a.completed = l.stats.completed.Load()
	if counter, ok := l.system.(peer.CompletionCounter); ok {
		if a.completed, err = counter.Completed(ctx); err != nil {
			return a, err
		}
	}
	a.at = time.Now()
	return a, nil
}

// copyTo copies the latencies and counts into out.
func (r *runStats) copyTo(out *Result) {
	out.SubmitP50, out.SubmitP99 = millis(r.submitLatency.Quantile(0.5)), millis(r.submitLatency.Quantile(0.99))
	out.StartP50, out.StartP99 = millis(r.startLatency.Quantile(0.5)), millis(r.startLatency.Quantile(0.99))
	out.Acknowledged = r.acked.Load()
	out.Completed = r.completed.Load()
	out.Unfinished = r.unfinished()
	out.Repeated, out.SubmitErrors = r.repeated.Load(), r.submitErrors.Load()
	if err := r.lastError.Load(); err != nil {
		out.LastError = (*err).Error()
	}
}
