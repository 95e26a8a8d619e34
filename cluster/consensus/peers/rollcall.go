package peers

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
)

// Responses holds the members that have responded to a roll call.
type Responses map[raft.ServerID]State

// RollCall pings all other members at once, and waits at most limit for them. After OptionalTimeout it also returns
// when it has enough responses, so that an unreachable member does not delay a caller that can do without it.
// If enough is nil, every member is needed.
func (p *Roster) RollCall(ctx context.Context, timeout time.Duration, enough func(Responses) bool) Responses {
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
	if enough != nil {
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
				p.Log.Debug("peer does not answer", slog.String("peer", NameOf(r.from)), slog.Any("err", r.err))
				continue
			}
			got[r.from], _ = p.LastState(r.from)
		}
		if graceOver && enough(got) {
			cancel()
		}
	}
	return got
}

// PingAll updates what this master knows of the others, and waits at most limit for them.
func (p *Roster) PingAll(ctx context.Context, timeout time.Duration) { p.RollCall(ctx, timeout, nil) }
