package api

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
)

// handOverGrace is how long a replaced leader may still answer: one that hands over answers the
// requests that it has.
const handOverGrace = 100 * time.Millisecond

// transferPath is where leadership is transferred.
const transferPath = "/v1/cluster:transfer"

// grace returns how long a replaced leader may still answer a request. A transfer is answered only after its
// leader has been replaced, and must not be repeated.
func (req *request) grace() time.Duration {
	if req.URL.Path == transferPath {
		return leaderTimeout
	}
	return handOverGrace
}

// Why a forwarded request was cancelled.
var (
	errReplaced   = errors.New("another leader was elected")
	errLeaderless = errors.New("no leader is known any more")
)

// leaderSignal returns the present leader and a channel that is closed at the next change.
type leaderSignal func() (leader.Leader, <-chan struct{})

// duringTenure returns a context that is cancelled once this master has known the leader of a later
// term than l's for grace, or no leader for leaderTimeout. A leader whose machine has gone silent closes
// no connection, so nothing else would end a request that waits for it. The caller calls stop.
func duringTenure(parent context.Context, l leader.Leader, grace time.Duration, present leaderSignal) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	done := make(chan struct{})
	go func() {
		defer close(done)
		cancel(awaitTenureEnd(ctx, l, grace, present))
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}

// awaitTenureEnd returns why l is no longer worth waiting for, or nil when ctx ends first.
func awaitTenureEnd(ctx context.Context, l leader.Leader, grace time.Duration, present leaderSignal) error {
	var over <-chan time.Time
	var why error
	for {
		now, changed := present()
		switch {
		case now.Name != "" && now.Term > l.Term:
			over, why, changed = time.After(grace), errReplaced, nil
		case now.Name != "":
			over = nil
		case over == nil:
			over, why = time.After(leaderTimeout), errLeaderless
		}
		select {
		case <-changed:
		case <-over:
			return why
		case <-ctx.Done():
			return nil
		}
	}
}
