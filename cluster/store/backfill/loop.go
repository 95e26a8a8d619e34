package backfill

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
)

const (
	// A failed pass is retried with exponential backoff between these limits.
	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = time.Second
	// retryDelayWhenDone is the delay after a failed pass once Progress.Done is set.
	retryDelayWhenDone = 5 * time.Second
)

var (
	// ErrDown marks the error of a call to a master that is down. A pass continues without that master.
	ErrDown = errors.New("the master is down")
	// ErrBehind means that the state machine has not caught up, so the store cannot tell yet what
	// it is missing.
	ErrBehind = errors.New("the master has not caught up with the leader")
)

// WorseError returns the more severe of two errors of a pass. ErrDown ranks above nil, and below
// every other error.
func WorseError(a, b error) error {
	if a == nil || (b != nil && errors.Is(a, ErrDown)) {
		return b
	}
	return a
}

// Progress describes the copy since startup, or since the state machine was last replaced.
type Progress struct {
	// Done is set once the store has fetched everything that the other masters offered, up to its
	// size limit.
	Done bool
	Left uint64 // the known remaining work, in the store's own unit; 0 when Done
	Err  error  // the error of the last attempt to fetch; nil when Done
}

// Loop schedules the passes of one history store. A pass is one attempt to fetch everything that
// the store lacks from other masters. Loop is safe for concurrent use.
type Loop struct {
	restarted chan struct{}

	mu       sync.Mutex
	progress Progress
}

// NewLoop returns a Loop whose Progress.Done is false until a pass succeeds.
func NewLoop() *Loop { return &Loop{restarted: make(chan struct{}, 1)} }

// Run calls pass at every interval, and sooner after an error, until ctx is done. Each pass must
// fetch everything that is missing.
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
	// Ignore the result if the copy is already complete, or if Restart was called during the pass,
	// which then worked from an outdated state.
	case l.progress.Done, len(l.restarted) > 0:
	case err == nil:
		l.progress = Progress{Done: true}
	default:
		l.progress.Err = err
	}
	return l.progress.Done
}

// Restart marks the copy as incomplete and triggers a new pass. It does not block.
func (l *Loop) Restart() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.progress = Progress{}
	select {
	case l.restarted <- struct{}{}:
	default:
	}
}

// SetRemaining records how much work remains. A pass calls it to report progress.
func (l *Loop) SetRemaining(remaining uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.progress.Done {
		l.progress.Left = remaining
	}
	// Making progress clears the last error, unless that error is ErrDown: fetching from one master
	// does not show that another is up again.
	if !errors.Is(l.progress.Err, ErrDown) {
		l.progress.Err = nil
	}
}

// Progress returns the current progress.
func (l *Loop) Progress() Progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.progress
}
