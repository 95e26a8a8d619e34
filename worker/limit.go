package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxLimitValue is the highest concurrency limit, rate and burst that the masters accept.
const maxLimitValue = 1_000_000

// Limit limits one kind of task across all workers, while a worker that has the limit is connected.
// It counts the kind's tasks in all queues of that worker together. If the workers' limits differ, as
// in a deployment, the strictest holds. It needs feature level 8.
type Limit struct {
	// MaxRunning is the concurrency limit: the most tasks that run at the same time. 0 means no limit.
	MaxRunning int
	// Rate is the rate limit on the starts of attempts, including retries. The zero value means no limit.
	Rate client.RateLimit
}

func (l Limit) validate() error {
	switch r := l.Rate; {
	case l.MaxRunning < 0 || l.MaxRunning > maxLimitValue:
		return fmt.Errorf("got MaxRunning %d, want 0 to %d", l.MaxRunning, maxLimitValue)
	case r != client.RateLimit{} && (r.Tokens == 0 || r.Period <= 0):
		return fmt.Errorf("got a rate of %d per %s, want both Tokens and Period", r.Tokens, r.Period)
	}
	return nil
}

// resolveLimits adds the limits of typed handlers to c.Limits, and validates all limits.
func (c *Config) resolveLimits() error {
	limits := make(map[string]Limit)
	for kind := range c.Handlers {
		limits[kind], _ = handlerinfo.RegisteredLimit(kind).(Limit)
	}
	maps.Copy(limits, c.Limits)
	maps.DeleteFunc(limits, func(_ string, l Limit) bool { return l == Limit{} })
	c.Limits = limits
	var errs []error
	for _, kind := range slices.Sorted(maps.Keys(limits)) {
		err := limits[kind].validate()
		if c.Handlers[kind] == nil && c.Default == nil {
			err = fmt.Errorf("the worker has no handler for that kind, only for %q", slices.Sorted(maps.Keys(c.Handlers)))
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("limit of kind %q: %w", kind, err))
		}
	}
	for _, q := range c.Queues {
		if q.Slots < 0 || q.Slots > maxSlots {
			errs = append(errs, fmt.Errorf("queue %s: got %d slots, want 0 to %d", q.Name, q.Slots, maxSlots))
		}
	}
	return errors.Join(errs...)
}

// announcedLimits returns the limits of kinds, as the worker sends them to the masters.
func (c *Config) announcedLimits() (out []*taskraftv1.KindLimit) {
	for _, kind := range slices.Sorted(maps.Keys(c.Limits)) {
		l := c.Limits[kind]
		limit := &taskraftv1.KindLimit{Kind: kind, MaxRunning: uint32(l.MaxRunning)}
		if l.Rate.Tokens != 0 {
			limit.Rate = &taskraftv1.RateLimit{Tokens: l.Rate.Tokens, Period: durationpb.New(l.Rate.Period), Burst: l.Rate.Burst}
		}
		out = append(out, limit)
	}
	return out
}

// checkLimitSupport returns an error if the worker has limits that the master at conn would ignore.
func (c *Config) checkLimitSupport(ctx context.Context, conn grpc.ClientConnInterface) error {
	if len(c.Limits) == 0 && !slices.ContainsFunc(c.Queues, func(q Queue) bool { return q.Slots != 0 }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, attachResponseTimeout)
	defer cancel()
	s, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	if err != nil || s.GetNewestFeatureLevel() >= feature.KindLimits {
		return err
	}
	return leaderconn.LevelError(fmt.Sprintf("master %s runs version %s, and a worker's limit for a kind or a queue needs feature level %d: upgrade the masters first",
		s.GetName(), s.GetVersion(), feature.KindLimits))
}
