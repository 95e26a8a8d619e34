package clustersim

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
)

// caller calls masters as an API client does. Requests and responses may be lost, and requests may
// arrive twice.
type caller struct {
	*simEnv
	name        string
	rng         *rand.Rand
	unreachable atomic.Uint64 // bit i is set if the caller cannot reach master i
	leader      int           // the master that it believes to be the leader
	host        *host         // set for an SDK user, whose calls go through the simulated network

	avoided      int // a master that it does not call until avoidedUntil
	avoidedUntil time.Time
}

const (
	callTimeout = 2 * time.Second
	sessionTTL  = 10 * time.Second
)

var (
	errDown = errors.New("connection refused") // the call certainly had no effect
	errLost = errors.New("no answer")
)

func newCaller(env *simEnv, name string, seed uint64) *caller {
	return &caller{simEnv: env, name: name, rng: env.newRand(seed)}
}

// faultChance returns true with probability p, until the faults stop.
func (c *caller) faultChance(p float64) bool { return c.rng.Float64() < p && !c.faultsOver.Load() }

// canReach reports whether the caller can reach master i.
func (c *caller) canReach(i int) bool { return c.unreachable.Load()&(1<<i) == 0 }

// setUnreachable partitions the caller from the masters whose bits are set in mask, and reconnects
// it to the others.
func (c *caller) setUnreachable(mask uint64) {
	c.unreachable.Store(mask)
	if c.host == nil {
		return
	}
	for i, m := range c.masters {
		cut := func(l *link) { l.cut = mask&(1<<i) != 0 }
		c.net.updateLink(c.host, m.apiHost, cut)
		c.net.updateLink(m.apiHost, c.host, cut)
	}
}

// transmit simulates one message to or from master i. It delays the message, or loses it and waits
// until ctx is done.
func (c *caller) transmit(ctx context.Context, i int) error {
	if !c.canReach(i) || c.faultChance(c.swarm.callLossRate) {
		c.reached("call lost")
		<-ctx.Done()
		return errLost
	}
	return sleep(ctx, c.swarm.latency+c.randomDuration(c.rng, c.swarm.jitter))
}

// callMaster runs f on master i, as a call over an unreliable network.
func callMaster[T any](ctx context.Context, c *caller, i int, f func(context.Context, *cluster.Node) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var zero T
	if err := c.transmit(ctx, i); err != nil {
		return zero, err
	}
	n, dead := c.masters[i].runningNode()
	if n == nil {
		return zero, errDown
	}
	if c.faultChance(c.swarm.callDuplicateRate) {
		c.reached("call doubled")
		late := c.randomDuration(c.rng, 3*time.Second)
		c.wg.Go(func() {
			dupCtx, cancel := context.WithTimeout(context.Background(), late+callTimeout)
			defer cancel()
			if sleep(dupCtx, late) == nil {
				_, _ = f(dupCtx, n)
			}
		})
	}
	v, err := f(ctx, n)
	select {
	case <-dead:
		return zero, errLost
	default:
	}
	if lost := c.transmit(ctx, i); lost != nil {
		return zero, lost
	}
	return v, err
}

// switchMaster selects another master after a failed call. It follows a redirect, and otherwise
// picks one at random.
func (c *caller) switchMaster(err error) {
	if notLeader, ok := errors.AsType[*leader.NotLeaderError](err); ok && notLeader.Leader.Name != "" {
		for i := range c.masters {
			if masterName(i) == notLeader.Leader.Name && !c.avoids(i) {
				c.leader = i
				return
			}
		}
	}
	for c.leader = c.rng.IntN(len(c.masters)); c.avoids(c.leader); {
		c.leader = c.rng.IntN(len(c.masters))
	}
}

// avoids reports whether the caller currently does not call master i.
func (c *caller) avoids(i int) bool { return i == c.avoided && time.Now().Before(c.avoidedUntil) }

// sleep waits for d, or returns the context's error.
func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
