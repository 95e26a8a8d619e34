package clustersim

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
)

// callCounter counts a program's calls per second, to detect an SDK that spins in a redirect loop.
// The simulator creates such a loop for a while after each fault, by making each follower name the
// next master as the leader.
type callCounter struct {
	since    time.Time
	attempts int // the number of calls in the second that began at since
}

// maxCallsPerSecond is more calls than a correct SDK makes in a second, because it backs off after
// a few redirects.
const maxCallsPerSecond = 100

// checkCallRate counts a call, and fails the run if the rate reaches maxCallsPerSecond.
func (p *program) checkCallRate() {
	if now := time.Now(); now.Sub(p.since) >= time.Second {
		p.since, p.attempts = now, 0
	}
	p.attempts++
	if p.attempts == maxCallsPerSecond {
		p.failf("%s has asked %d times within a second: it runs in a circle", p.name, maxCallsPerSecond)
	}
}

// redirectInLoop rewrites the rejection of a master that is not the leader, so that it names the
// next master as the leader. It does so only until redirectLoopUntil.
func (p *program) redirectInLoop(conn *grpc.ClientConn, err error) error {
	code := leaderconn.Reason(err)
	if (code != reason.NoLeader && code != reason.NotLeader) || time.Now().UnixNano() > p.redirectLoopUntil.Load() {
		return err
	}
	i := slices.IndexFunc(p.masters, func(m *master) bool { return strings.HasSuffix(conn.Target(), m.apiHost.addr) })
	n, _ := p.masters[i].runningNode()
	if n == nil {
		return err
	}
	leader, _ := n.Leader()
	other := (i + 1) % len(p.masters)
	st, detailsErr := status.New(codes.FailedPrecondition, "another master leads").WithDetails(&errdetails.ErrorInfo{
		Reason: reason.NotLeader, Domain: reason.Domain, Metadata: map[string]string{
			reason.MetaLeader: masterName(other), reason.MetaLeaderGRPC: apiAddress(other), reason.MetaTerm: strconv.FormatUint(leader.Term, 10),
		},
	})
	if detailsErr != nil {
		p.failf("name a wrong leader: %v", detailsErr)
		return err
	}
	p.reached("SDK: redirected to a follower")
	return st.Err()
}
