package leader

import (
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

var (
	// ErrUncertain: leadership was lost, the caller's time ran out after enqueue,
	// or a restore came in between. The command may be applied, now or later.
	ErrUncertain = errors.New("outcome unknown")
	// ErrOverloaded: the proposal queue is full; nothing was proposed.
	ErrOverloaded = errors.New("too many proposals are waiting")
	// ErrDiskLow: free space is under the watermark; the submit or upload was refused.
	ErrDiskLow = errors.New("free disk space is below the watermark")
	// ErrMemoryLow: live objects fill the memory limit; submits are refused, nothing was proposed.
	ErrMemoryLow = errors.New("the master's memory is nearly full")
	// ErrStreamReplaced: a newer stream of the same worker process took over.
	ErrStreamReplaced = errors.New("replaced by a newer stream")
	// ErrSlowConsumer: the worker does not read its stream.
	ErrSlowConsumer = errors.New("the worker does not read its stream")
	// ErrWatchFull: a Watch has MaxWatched tasks already.
	ErrWatchFull = errors.New("too many tasks are watched")
	// ErrStopped: this node has stopped.
	ErrStopped = errors.New("the node has stopped")
)

// NotLeaderError says that another master leads, or none: nothing was applied.
type NotLeaderError struct{ Leader Leader }

func (e *NotLeaderError) Error() string {
	if e.Leader.Name == "" {
		return "no leader is known"
	}
	return fmt.Sprintf("not the leader: ask %s at %s", e.Leader.Name, e.Leader.GRPC)
}

// RateLimitError says that a token has exceeded its rate limit: nothing was proposed.
type RateLimitError struct {
	Token *fsm.Token
	Wait  time.Duration
}

func (e *RateLimitError) Error() string {
	return fmt.Sprintf("%s is rate limited to %d tasks per second: retry in %s", e.Token.Name, e.Token.Rate, e.Wait.Round(time.Millisecond))
}

// RejectedError is a refusal of the state machine where the caller needs an error.
type RejectedError struct{ Outcome fsm.Outcome }

func (e *RejectedError) Error() string { return fmt.Sprintf("refused: outcome %d", e.Outcome) }
