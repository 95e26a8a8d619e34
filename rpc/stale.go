package rpc

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// catchUpTimeout is how long a stale read waits for this master to catch up with the leader.
const catchUpTimeout = 300 * time.Millisecond

// readFresh calls the read function, and keeps a follower from returning a misleading response from
// stale state. It catches up with the leader and reads again in two cases:
//   - The master has not caught up since it started. It started from a snapshot, which lacks all
//     later changes.
//   - The response is "not found", and another master is the leader, which may know better.
func (s *Server) readFresh(ctx context.Context, req any, read func() (any, error)) (any, error) {
	caughtUp := s.node.CaughtUp()
	if _, isMutation := req.(numberedRequest); isMutation && !caughtUp { // the checks before a mutation also read the state
		l, _ := s.node.Leader()
		return nil, s.notLeaderError(l)
	}
	if _, ok := req.(interface{ GetConsistency() taskraftv1.Consistency }); !ok {
		return read()
	}
	resp, err := read()
	if (caughtUp && !s.mayBeStaleNotFound(err)) || !resultDependsOnState(err) {
		return resp, err
	}
	if err := s.catchUp(ctx); err != nil {
		return nil, s.toStatus(err)
	}
	return read()
}

// resultDependsOnState reports whether the outcome of a read can depend on this master's state. err is
// the read's error, and may be nil.
func resultDependsOnState(err error) bool {
	if err == nil {
		return true
	}
	errReason := errorReason(err)
	return errReason != reason.NotLeader && errReason != reason.NoLeader && !auth.IsTemporary(err) && status.Code(err) != codes.InvalidArgument
}

// mayBeStaleNotFound reports whether err is a "not found" that may be outdated, because another master
// is the leader.
func (s *Server) mayBeStaleNotFound(err error) bool {
	if status.Code(err) != codes.NotFound || errorReason(err) == reason.Forgotten {
		return false
	}
	l, _ := s.node.Leader()
	return l.Name != "" && !l.Self
}

// catchUp waits up to catchUpTimeout for this master to catch up. Its error redirects the caller to
// the leader.
func (s *Server) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return s.node.CatchUp(ctx)
}
