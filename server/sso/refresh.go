package sso

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	// keyFetchInterval is the time between regular fetches. It bounds how long a key is accepted
	// after the provider has withdrawn it.
	keyFetchInterval = time.Hour
	// minKeyFetchInterval is the minimum time between two fetches for one issuer, however many JWTs
	// with unknown keys arrive.
	minKeyFetchInterval = time.Minute
	// keyRecordInterval is how often a fetch that changed nothing is written to the log, so that
	// every master knows the age of the keys, even after a failover.
	keyRecordInterval = 6 * time.Hour
)

// keyFetch is one attempt to fetch an issuer's keys.
type keyFetch struct {
	startTime time.Time
	done      chan struct{}
	err       error // set before done is closed
}

// fetchRequest asks Run to fetch an issuer's keys. If a fetch has started within the last
// minKeyFetchInterval, Run responds with that fetch instead of starting another. The response is
// nil if the issuer is unknown or has fixed keys.
type fetchRequest struct {
	issuer   string
	response chan *keyFetch
}

// Run fetches the issuers' keys until ctx is done: on demand, and regularly while this master is
// the leader.
func (s *Service) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	latest := make(map[string]*keyFetch)
	ensureFetch := func(issuer *fsmpb.Issuer) *keyFetch {
		if issuer.GetKeysFetched() == 0 {
			return nil
		}
		previous := latest[issuer.Name]
		if previous != nil && time.Since(previous.startTime) < minKeyFetchInterval {
			return previous
		}
		f, warned := &keyFetch{startTime: time.Now(), done: make(chan struct{})}, previous.failed()
		latest[issuer.Name] = f
		running.Go(func() {
			defer close(f.done)
			f.err = s.refresh(ctx, issuer)
			if f.err != nil && !warned && ctx.Err() == nil {
				s.log.Warn("failed to update issuer keys", "issuer", issuer.Name, "err", f.err)
			}
		})
		return f
	}
	tick := time.NewTicker(minKeyFetchInterval)
	defer tick.Stop()
	for {
		select {
		case d := <-s.fetchRequests:
			d.response <- ensureFetch(lookupIssuer(s.node, d.issuer))
		case <-tick.C:
			tokens, _ := s.node.Tokens()
			maps.DeleteFunc(latest, func(name string, _ *keyFetch) bool { return tokens.Issuer(name) == nil })
			for _, issuer := range tokens.Issuers() {
				if lead, _ := s.node.Leader(); lead.Self && latest[issuer.Name].isDue(issuer) {
					ensureFetch(issuer)
				}
			}
		case <-ctx.Done():
			return
		}
	}
}

// isDue reports whether it is time for the next regular fetch. f is the latest fetch, and may be
// nil.
func (f *keyFetch) isDue(issuer *fsmpb.Issuer) bool {
	if f == nil {
		return keyAge(issuer) >= keyFetchInterval
	}
	return f.failed() || time.Since(f.startTime) >= keyFetchInterval
}

func (f *keyFetch) failed() bool {
	if f == nil {
		return false
	}
	select {
	case <-f.done:
		return f.err != nil
	default:
		return false
	}
}

// keyAge returns the time since an issuer's keys were fetched. A fetch time in the future, which a
// wrong clock has recorded, also counts as old.
func keyAge(issuer *fsmpb.Issuer) time.Duration {
	return time.Since(time.Unix(0, issuer.KeysFetched)).Abs()
}

// awaitKeys starts a fetch or joins a recent one, waits for it, and returns it. The result may be
// nil. If ctx is done first, the fetch continues in the background.
func (s *Service) awaitKeys(ctx context.Context, issuer string) *keyFetch {
	d := fetchRequest{issuer, make(chan *keyFetch, 1)}
	select {
	case s.fetchRequests <- d:
	case <-ctx.Done():
		return nil
	}
	f := <-d.response
	if f != nil {
		select {
		case <-f.done:
		case <-ctx.Done():
		}
	}
	return f
}

// refresh fetches an issuer's current keys and endpoints, and proposes them. The command carries
// the issuer's revision, so it cannot undo a concurrent change.
func (s *Service) refresh(ctx context.Context, old *fsmpb.Issuer) error {
	next := proto.CloneOf(old)
	if err := s.Discover(ctx, next); err != nil {
		return err
	}
	if fsm.SameIssuer(old, next) && keyAge(old) < keyRecordInterval {
		return nil
	}
	lead, _ := s.node.Leader()
	res, _, err := s.node.Propose(ctx, &fsmpb.Command{Principal: "master:" + lead.Name, Kind: &fsmpb.Command_SetIssuer{SetIssuer: next}})
	if err == nil && res.Outcome != fsm.Accepted {
		return fmt.Errorf("store the keys: %s", res.Outcome)
	}
	return err
}
