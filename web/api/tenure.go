package api

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
)

// replacedLeaderGracePeriod is how long a replaced leader may still answer: one that hands over answers the
// requests that it has.
const replacedLeaderGracePeriod = 100 * time.Millisecond

// transferPath is where leadership is transferred.
const transferPath = "/v1/cluster:transfer"

// gracePeriod returns how long a replaced leader may still answer a request. A transfer is answered only after its
// leader has been replaced, and must not be repeated.
func (req *apiRequest) gracePeriod() time.Duration {
	if req.URL.Path == transferPath {
		return leaderWaitTimeout
	}
	return replacedLeaderGracePeriod
}

// Why a forwarded request was cancelled.
var (
	errLeaderReplaced = errors.New("another leader was elected")
	errLeaderless     = errors.New("no leader is known any more")
)

// leaderFunc returns the present leader and a channel that is closed at the next change.
type leaderFunc func() (leader.Leader, <-chan struct{})

// cancelOnLeaderLoss returns a context that is cancelled once this master has known the leader of a later
// term than l's for grace, or no leader for leaderWaitTimeout. A leader whose machine has gone silent closes
// no connection, so nothing else would end a request that waits for it. The caller calls stop.
func cancelOnLeaderLoss(parent context.Context, l leader.Leader, grace time.Duration, currentLeader leaderFunc) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	done := make(chan struct{})
	go func() {
		defer close(done)
		cancel(awaitLeaderLoss(ctx, l, grace, currentLeader))
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}

// awaitLeaderLoss returns why l is no longer worth waiting for, or nil when ctx ends first.
func awaitLeaderLoss(ctx context.Context, l leader.Leader, grace time.Duration, currentLeader leaderFunc) error {
	var timeout <-chan time.Time
	var cause error
	for {
		current, changed := currentLeader()
		switch {
		case current.Name != "" && current.Term > l.Term:
			timeout, cause, changed = time.After(grace), errLeaderReplaced, nil
		case current.Name != "":
			timeout = nil
		case timeout == nil:
			timeout, cause = time.After(leaderWaitTimeout), errLeaderless
		}
		select {
		case <-changed:
		case <-timeout:
			return cause
		case <-ctx.Done():
			return nil
		}
	}
}
