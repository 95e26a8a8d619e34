package peers

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// Responses holds the members that have responded to a roll call.
type Responses map[raft.ServerID]State

// RollCall pings all other members concurrently, and returns those that respond within timeout.
// After OptionalTimeout, it returns as soon as enough reports true, so that an unreachable member
// does not delay a caller that does not need it. If enough is nil, RollCall waits for every member.
func (p *Roster) RollCall(ctx context.Context, timeout time.Duration, isEnough func(Responses) bool) Responses {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	type result struct {
		from raft.ServerID
		err  error
	}
	others := p.Others()
	results := make(chan result, len(others))
	for _, o := range others {
		go func() { results <- result{o.ID, p.Ping(ctx, o)} }()
	}
	var grace <-chan time.Time
	if isEnough != nil {
		grace = time.After(OptionalTimeout)
	}
	got, graceOver := Responses{}, false
	for pending := len(others); pending > 0; {
		select {
		case <-grace:
			graceOver = true
		case r := <-results:
			pending--
			if r.err != nil {
				p.Log.Debug("peer did not respond to ping", slog.String("peer", NameOf(r.from)), slog.Any("err", r.err))
				continue
			}
			got[r.from], _ = p.LastState(r.from)
		}
		if graceOver && isEnough(got) {
			cancel()
		}
	}
	return got
}

// PingAll pings all other members to refresh their status. It waits for at most timeout.
func (p *Roster) PingAll(ctx context.Context, timeout time.Duration) { p.RollCall(ctx, timeout, nil) }
