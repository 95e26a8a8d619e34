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

// caller calls masters as a client of their API does: requests and answers may be lost, and
// requests may arrive twice.
type caller struct {
	*simEnv
	name        string
	rng         *rand.Rand
	unreachable atomic.Uint64 // bit i: it does not reach master i
	leader      int           // believed to lead
	host        *host         // of a program, whose calls go through the network; or nil

	avoided      int // the master that it does not call until avoidedUntil
	avoidedUntil time.Time
}

const (
	callTimeout = 2 * time.Second
	sessionTTL  = 10 * time.Second
)

var (
	errDown = errors.New("connection refused") // certainly not carried out
	errLost = errors.New("no answer")
)

func newCaller(env *simEnv, name string, seed uint64) *caller {
	return &caller{simEnv: env, name: name, rng: env.newRand(seed)}
}

// faultChance is true with probability p, as long as faults occur.
func (c *caller) faultChance(p float64) bool { return c.rng.Float64() < p && !c.faultsOver.Load() }

// canReach reports whether there is a way to a master.
func (c *caller) canReach(i int) bool { return c.unreachable.Load()&(1<<i) == 0 }

// setUnreachable leaves it with the masters whose bits are not set.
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

// transmit delays or loses one message.
func (c *caller) transmit(ctx context.Context, i int) error {
	if !c.canReach(i) || c.faultChance(c.swarm.callLossRate) {
		c.reached("call lost")
		<-ctx.Done()
		return errLost
	}
	return sleep(ctx, c.swarm.latency+c.randomDuration(c.rng, c.swarm.jitter))
}

// callMaster runs f at master i, as a call over the network.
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

// switchMaster selects another master after a failed call.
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

// avoids reports whether it does not call master i for now.
func (c *caller) avoids(i int) bool { return i == c.avoided && time.Now().Before(c.avoidedUntil) }

// sleep waits d, or returns the context's error.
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
