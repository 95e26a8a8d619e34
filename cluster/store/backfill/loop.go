package backfill

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
)

const (
	// A pass that has failed is retried after a pause that grows between these limits.
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = time.Second
	// retryDelayWhenDone is that pause once the copy has been complete.
	retryDelayWhenDone = 5 * time.Second
)

var (
	// ErrDown marks the error of a call to a master that is down. A pass continues without that master.
	ErrDown = errors.New("the master is down")
	// ErrBehind means that the state machine has not caught up, so it is not known yet what is missing.
	ErrBehind = errors.New("the master has not caught up with the leader")
)

// WorseError returns the error that decides the outcome of a pass: any other before ErrDown, and that before nil.
func WorseError(a, b error) error {
	if a == nil || b != nil && errors.Is(a, ErrDown) {
		return b
	}
	return a
}

// Progress describes the copy since the start, or since the state machine was last replaced.
type Progress struct {
	Done bool   // it has had all that the other masters offered, as far as its size limit allows
	Left uint64 // what is known to remain, in the unit of its store; 0 when Done
	Err  error  // why the last pass failed; nil when Done
}

// Loop runs the passes of one store. It is safe for concurrent use.
type Loop struct {
	restarted chan struct{}

	mu       sync.Mutex
	progress Progress
}

// NewLoop returns a Loop whose copy is not complete.
func NewLoop() *Loop { return &Loop{restarted: make(chan struct{}, 1)} }

// Run calls pass until ctx ends: at intervals, and sooner after an error. A pass fetches everything that is missing.
func (l *Loop) Run(ctx context.Context, interval time.Duration, pass func(context.Context) error) {
	for retry := minRetryDelay; ctx.Err() == nil; {
		err := pass(ctx)
		wait := aligned.Next(interval)
		if done := l.recordPass(err); !done {
			wait, retry = retry, min(2*retry, maxRetryDelay)
		} else if err != nil {
			wait = aligned.Next(min(interval, retryDelayWhenDone))
		}
		select {
		case <-time.After(wait):
		case <-l.restarted:
			retry = minRetryDelay
		case <-ctx.Done():
		}
	}
}

func (l *Loop) recordPass(err error) (done bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.progress.Done, len(l.restarted) > 0: // after a restart, the pass was about an earlier state
	case err == nil:
		l.progress = Progress{Done: true}
	default:
		l.progress.Err = err
	}
	return l.progress.Done
}

// Restart says that the copy may be incomplete again. It does not wait.
func (l *Loop) Restart() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.progress = Progress{}
	select {
	case l.restarted <- struct{}{}:
	default:
	}
}

// SetRemaining is how a pass reports its progress.
func (l *Loop) SetRemaining(remaining uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.progress.Done {
		l.progress.Left = remaining
	}
	if !errors.Is(l.progress.Err, ErrDown) { // that is not disproved by progress with another master
		l.progress.Err = nil
	}
}

// Progress returns the present state.
func (l *Loop) Progress() Progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.progress
}
