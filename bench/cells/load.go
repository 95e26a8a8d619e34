package cells

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/taskraft/taskraft/bench/peer"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/measure"
)

const (
	payloadBytes = 256
	// drainTimeout is how long drain waits without any completion. It exceeds the default
	// redelivery delay of every system that is measured with kills.
	drainTimeout = 35 * time.Second
	// errorBackoff keeps a failing producer from spinning.
	errorBackoff = 10 * time.Millisecond
)

var errRunFinished = errors.New("the run is over")

// load runs the producers and consumers of one run.
type load struct {
	cell     Cell
	system   peer.System
	stats    *runStats
	inFlight *measure.Semaphore

	producing, consuming sync.WaitGroup
	stopProducers        context.CancelFunc
	stopConsumers        context.CancelFunc
	cancelRun            context.CancelCauseFunc
}

// newLoad returns a load, and a context that is cancelled if a consumer fails.
func newLoad(ctx context.Context, c Cell, s peer.System) (*load, context.Context) {
	ctx, cancelRun := context.WithCancelCause(ctx)
	return &load{
		cell: c, system: s, stats: newRunStats(), inFlight: measure.NewSemaphore(c.Room), cancelRun: cancelRun,
		stopProducers: func() {}, stopConsumers: func() {},
	}, ctx
}

// startConsumers starts the consumers, which run until stopConsumers is called.
func (l *load) startConsumers(ctx context.Context) {
	ctx, l.stopConsumers = context.WithCancel(ctx)
	l.consuming.Go(func() {
		err := l.system.Consume(ctx, peer.Work{Handle: l.handle, Confirmed: l.onConfirmed})
		if err != nil && ctx.Err() == nil {
			l.cancelRun(fmt.Errorf("consume: %w", err))
		}
	})
}

// handle is the handler of every task. It does no work, and only records the start latency.
func (l *load) handle(payload []byte) {
	if l.stats.measuring.Load() {
		submittedAt, _ := peer.ReadStamp(payload)
		l.stats.startLatency.Add(l.stats.now() - submittedAt)
	}
}

func (l *load) onConfirmed(key uint64) {
	if l.stats.recordCompletion(key) {
		l.inFlight.Give(1)
	}
}

// startProducers starts the producers, which run until stopProducers is called.
func (l *load) startProducers(ctx context.Context) error {
	producerCtx, stop := context.WithCancel(ctx)
	l.stopProducers = stop
	for range l.cell.Producers {
		p, err := l.system.Producer(ctx)
		if err != nil {
			return fmt.Errorf("make a producer: %w", err)
		}
		l.producing.Go(func() {
			defer p.Close()
			l.submitLoop(ctx, producerCtx, p)
		})
	}
	return nil
}

// submitLoop submits tasks until producerCtx is done. Only the cancellation of ctx interrupts a
// call in progress.
func (l *load) submitLoop(ctx, producerCtx context.Context, p peer.Producer) {
	r := l.stats
	payloads := make([][]byte, l.cell.Batch)
	for i := range payloads {
		payloads[i] = make([]byte, payloadBytes)
		for j := range payloads[i] {
			payloads[i][j] = byte(rand.Uint32()) // incompressible
		}
	}
	n := len(payloads)
	for l.inFlight.Take(producerCtx, n) {
		start := r.now()
		last := r.lastNumber.Add(uint64(n))
		for i := range payloads {
			peer.WriteStamp(payloads[i], start, last-uint64(n-1-i))
		}
		if err := p.Submit(ctx, payloads); err != nil {
			if producerCtx.Err() != nil {
				return
			}
			// If the system accepted the tasks despite the error, their completions raise the
			// in-flight limit slightly.
			r.recordSubmitError(err)
			l.inFlight.Give(n)
			if sleep.For(producerCtx, errorBackoff) != nil {
				return
			}
			continue
		}
		r.acked.Add(uint64(n))
		if r.measuring.Load() {
			r.submitLatency.Add(r.now() - start)
		}
	}
}

// stop stops the producers and consumers. If drain is set, the consumers first finish the queued
// tasks. If runErr is not nil, stop cancels the calls in progress, skips the drain and returns
// runErr.
func (l *load) stop(ctx context.Context, drain bool, runErr error) error {
	if runErr != nil {
		l.cancelRun(runErr)
	}
	l.stopProducers()
	l.producing.Wait()
	if drain && runErr == nil {
		runErr = l.drain(ctx)
	}
	l.stopConsumers()
	l.consuming.Wait()
	l.cancelRun(errRunFinished)
	return runErr
}

func (l *load) drain(ctx context.Context) error {
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	startTime := time.Now()
	for l.stats.unfinished() > 0 && min(l.stats.sinceLastCompletion(), time.Since(startTime)) < drainTimeout {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
