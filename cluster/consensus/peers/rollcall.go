package peers

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// Responses holds the status of each member that has responded to one round of pings (see
// RollCall).
type Responses map[raft.ServerID]State

// RollCall pings all other members concurrently, and returns those that respond within timeout.
//
// If isEnough is nil, RollCall waits for every member. Otherwise, once OptionalTimeout has passed,
// it returns as soon as isEnough accepts the responses so far. An unreachable member then does not
// delay a caller that does not need it.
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
