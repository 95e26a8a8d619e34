package api

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
)

// replacedLeaderGracePeriod is how long a forwarded request keeps waiting for a leader that has
// been replaced. A leader that hands over its leadership still responds to the requests that it has
// received.
const replacedLeaderGracePeriod = 100 * time.Millisecond

// transferPath is the path for transferring leadership.
const transferPath = "/v1/cluster:transfer"

// gracePeriod returns how long the request keeps waiting for a leader that has been replaced. A
// leadership transfer gets longer, because its response comes only after the leader has been
// replaced, and it must not be retried.
func (req *apiRequest) gracePeriod() time.Duration {
	if req.URL.Path == transferPath {
		return leaderWaitTimeout
	}
	return replacedLeaderGracePeriod
}

// Causes for cancelling a forwarded request.
var (
	errLeaderReplaced = errors.New("another leader was elected")
	errLeaderless     = errors.New("no leader is known any more")
)

// leaderFunc returns the current leader, and a channel that is closed at the next change.
type leaderFunc func() (leader.Leader, <-chan struct{})

// cancelOnLeaderLoss returns a context that is cancelled when the leader l is lost. That happens in
// two cases:
//   - This master has learned of a leader with a later term, and the grace period has passed since.
//   - This master has known no leader for leaderWaitTimeout.
//
// A machine that has lost power or its network closes no connections, so nothing else would
// interrupt a request that waits for it. The caller must call stop.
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

// awaitLeaderLoss blocks until the grace period has passed after another leader has replaced l, or
// until no leader has been known for leaderWaitTimeout. It returns an error that tells which, or
// nil if ctx is done first.
func awaitLeaderLoss(ctx context.Context, l leader.Leader, grace time.Duration, currentLeader leaderFunc) error {
	var timeout <-chan time.Time
	var cause error
	for {
		current, changed := currentLeader()
		switch {
		case current.Name != "" && current.Term > l.Term:
			timeout = time.After(grace)
			cause = errLeaderReplaced
			changed = nil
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
