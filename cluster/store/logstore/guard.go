package logstore

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// ErrClosed is returned by a closed store.
var ErrClosed = errors.New("the log store is closed")

// failStopGuard makes a store fail-stop. It monitors the duration of writes, and blocks all calls
// after the first failure.
type failStopGuard struct {
	path                string
	deadline, hangLimit time.Duration
	onHang              func(error)
	onResume            func(time.Duration)
	onFatal             func(error)

	mu         sync.Mutex   // held while onHang and onResume run, so that they alternate
	hungWrites atomic.Int32 // writes past the deadline; modified under mu

	fatalOnce   sync.Once
	failed      atomic.Bool
	failedCh    chan struct{} // closed once failed is set
	closed      chan struct{}
	activeCalls atomic.Int64 // calls currently in the backend
}

func newGuard(c *Config) *failStopGuard {
	return &failStopGuard{
		path: c.Path, deadline: c.WriteDeadline, hangLimit: c.HangLimit,
		onHang: c.OnHang, onResume: c.OnResume, onFatal: c.OnFatal,
		failedCh: make(chan struct{}), closed: make(chan struct{}),
	}
}

// write runs the durable write f under the deadline. If f fails, write blocks until Close. It
// returns nil or ErrClosed. operation is a verb phrase for error messages.
func (g *failStopGuard) write(operation string, f func() error) error {
	if err := g.blockIfFailed(); err != nil {
		return err
	}
	g.activeCalls.Add(1)
	w := g.startWatchdog(operation)
	err := recoverAsError(f)
	g.activeCalls.Add(-1)
	w.finish(err)
	if err != nil {
		return g.fail(fmt.Errorf("%s: %w", operation, err))
	}
	return g.blockIfFailed() // never acknowledge a write that took longer than hangLimit
}

// blockIfFailed returns nil if the store is healthy. Otherwise it blocks until Close, and returns
// ErrClosed.
func (g *failStopGuard) blockIfFailed() error {
	if !g.failed.Load() {
		return nil
	}
	<-g.closed
	return ErrClosed
}

// read runs f unless the store has failed, and converts panics into errors. The caller decides
// whether an error is fatal.
func (g *failStopGuard) read(f func() error) error {
	if err := g.blockIfFailed(); err != nil {
		return err
	}
	g.activeCalls.Add(1)
	defer g.activeCalls.Add(-1)
	return recoverAsError(f)
}

// fail reports a fatal error, if it is the first, and blocks until Close.
func (g *failStopGuard) fail(err error) error {
	if g.isClosed() {
		return ErrClosed
	}
	g.markFailed(err)
	return g.blockIfFailed()
}

func (g *failStopGuard) markFailed(err error) {
	g.failed.Store(true)
	g.fatalOnce.Do(func() {
		close(g.failedCh)
		g.onFatal(&datadir.Error{Kind: datadir.Disk, Path: g.path, Err: err})
	})
}

func (g *failStopGuard) isClosed() bool {
	select {
	case <-g.closed:
		return true
	default:
		return false
	}
}

// checkInterval returns how often a slow write is checked.
func (g *failStopGuard) checkInterval() time.Duration { return g.deadline / 8 }

// writeWatchdog monitors the duration of one write to the backend.
type writeWatchdog struct {
	guard     *failStopGuard
	operation string
	start     time.Time
	timer     *time.Timer

	// The guard's mu protects these fields.
	lastCheck   time.Time
	runningTime time.Duration // the write's duration, without pauses of the process
	hung        bool
	done        bool
}

// startWatchdog starts monitoring a write.
func (g *failStopGuard) startWatchdog(operation string) *writeWatchdog {
	w := &writeWatchdog{guard: g, operation: operation, start: time.Now()}
	w.lastCheck = w.start
	g.mu.Lock()
	w.timer = time.AfterFunc(g.checkInterval(), w.check)
	g.mu.Unlock()
	return w
}

// check runs at every checkInterval during the write. Each check adds at most two intervals to
// runningTime, so that a process that was paused does not blame its disk.
func (w *writeWatchdog) check() {
	g := w.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	if w.done || mutant.On("M23") {
		return
	}
	now := time.Now()
	w.runningTime += min(now.Sub(w.lastCheck), 2*g.checkInterval())
	w.lastCheck = now
	if w.runningTime >= g.hangLimit {
		g.markFailed(fmt.Errorf("%s: log store write exceeded %v: check the disk", w.operation, g.hangLimit))
		return
	}
	if w.runningTime >= g.deadline && !w.hung {
		w.hung = true
		if g.hungWrites.Add(1) == 1 && !g.failed.Load() {
			g.onHang(&datadir.Error{
				Kind: datadir.Disk, Path: g.path,
				Err: fmt.Errorf("%s: log store write exceeded %v", w.operation, g.deadline),
			})
		}
	}
	w.timer.Reset(g.checkInterval())
}

// finish stops monitoring a write that has returned err.
func (w *writeWatchdog) finish(err error) {
	w.timer.Stop()
	g := w.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	w.done = true
	if !w.hung {
		return
	}
	if g.hungWrites.Add(-1) == 0 && err == nil && !g.failed.Load() {
		g.onResume(time.Since(w.start))
	}
}

// recoverAsError runs f and converts its panics into errors. bbolt panics on invalid pages, and
// reading a mapped page that the disk cannot return causes a memory fault.
func recoverAsError(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("damaged file: %v", r)
		}
	}()
	return f()
}
