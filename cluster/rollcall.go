package cluster

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// memberTimeout is how long a member has to respond if a change of the cluster depends on it. A member that is
// only busy or far away must neither block the change nor be replaced as dead.
const memberTimeout = 3 * time.Second

// responses holds the members that have responded to a roll call.
type responses map[raft.ServerID]peerState

// rollCall pings all other members at once, and waits at most limit for them. After targetTimeout it also returns
// when it has enough responses, so that an unreachable member does not delay a caller that can do without it.
// If enough is nil, every member is needed.
func (p *peers) rollCall(ctx context.Context, limit time.Duration, enough func(responses) bool) responses {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	type result struct {
		from raft.ServerID
		err  error
	}
	others := p.others()
	results := make(chan result, len(others))
	for _, o := range others {
		go func() { results <- result{o.ID, p.ping(ctx, o)} }()
	}
	var grace <-chan time.Time
	if enough != nil {
		grace = time.After(targetTimeout)
	}
	got, graceOver := responses{}, false
	for pending := len(others); pending > 0; {
		select {
		case <-grace:
			graceOver = true
		case r := <-results:
			pending--
			if r.err != nil {
				p.log.Debug("peer does not answer", slog.String("peer", memberName(r.from)), slog.Any("err", r.err))
				continue
			}
			got[r.from], _ = p.of(r.from)
		}
		if graceOver && enough(got) {
			cancel()
		}
	}
	return got
}

// round updates what this master knows of the others, and waits at most limit for them.
func (p *peers) round(ctx context.Context, limit time.Duration) { p.rollCall(ctx, limit, nil) }
