package leader

import (
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

var (
	// ErrUncertain means that the command may or may not be applied, now or later. It is returned
	// if leadership was lost, if the caller's context ended after the command entered an entry, or
	// if a restore intervened.
	ErrUncertain = errors.New("outcome unknown")
	// ErrCallerRejected is matched by the cause of a context that was cancelled because its caller
	// is no longer authorized. Such a caller still waits for a response, so it gets the result of a
	// command that is already in an entry. That command may be the one that revokes the caller.
	ErrCallerRejected = errors.New("the caller is no longer authorized")
	// ErrOverloaded means that the proposal queue is full. Nothing was proposed.
	ErrOverloaded = errors.New("too many proposals are waiting")
	// ErrDiskLow means that a submit or upload was rejected because free disk space is below the
	// watermark.
	ErrDiskLow = errors.New("free disk space is below the watermark")
	// ErrMemoryLow means that a submit was rejected because the live heap is close to the memory
	// limit. Nothing was proposed.
	ErrMemoryLow = errors.New("the master's memory is nearly full")
	// ErrStreamReplaced means that a newer stream of the same worker process has taken over.
	ErrStreamReplaced = errors.New("replaced by a newer stream")
	// ErrSlowConsumer means that the worker is not reading its stream.
	ErrSlowConsumer = errors.New("the worker does not read its stream")
	// ErrWatchFull means that a Watch already has MaxWatched tasks.
	ErrWatchFull = errors.New("too many tasks are watched")
	// ErrLimitsNeedUpgrade means that a worker announces limits, which the feature level cannot record.
	ErrLimitsNeedUpgrade = errors.New("a worker's limit for a kind or a queue needs feature level 8: see taskraft cluster finalize")
	// ErrStopped means that this node has stopped.
	ErrStopped = errors.New("the node has stopped")
)

// NotLeaderError means that another master is the leader, or that no leader is known. The command
// was not applied.
type NotLeaderError struct{ Leader Leader }

func (e *NotLeaderError) Error() string {
	if e.Leader.Name == "" {
		return "no leader is known"
	}
	return fmt.Sprintf("not the leader: ask %s at %s", e.Leader.Name, e.Leader.GRPC)
}

// RateLimitError means that a token has exceeded its rate limit. Nothing was proposed.
type RateLimitError struct {
	Token *fsm.Token
	Wait  time.Duration
}

func (e *RateLimitError) Error() string {
	return fmt.Sprintf("%s is rate limited to %d tasks per second: retry in %s", e.Token.Name, e.Token.Rate, e.Wait.Round(time.Millisecond))
}

// RejectedError wraps an outcome with which the state machine rejects a request, for callers that
// need an error.
type RejectedError struct{ Outcome fsm.Outcome }

func (e *RejectedError) Error() string { return fmt.Sprintf("rejected: outcome %d", e.Outcome) }
