package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// askEvery is how often a push worker asks what its token may do. Others are told when a stream
// is refused; this one would only not be called any more.
const askEvery = 30 * time.Second

// watchRights returns an error as soon as the worker's token may not work on one of its queues, and
// nil when ctx ends.
func (w *worker) watchRights(ctx context.Context, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		var me *taskraftv1.WhoAmIResponse
		err := w.follow.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
			me, err = taskraftv1.NewTokenServiceClient(conn).WhoAmI(ctx, &taskraftv1.WhoAmIRequest{})
			return err
		})
		if err == nil {
			err = w.mayWork(me)
		}
		if err = leaderconn.WrapAuthError(err); errors.Is(err, leaderconn.ErrNotTrusted) || errors.Is(err, leaderconn.ErrNotAllowed) {
			return fmt.Errorf("push worker %s: %w", w.cfg.ID, err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// mayWork returns an error for the first queue that the token may not work on.
func (w *worker) mayWork(me *taskraftv1.WhoAmIResponse) error {
	if me.GetToken() == "" {
		return nil // it has the cluster key
	}
	may, err := rights.Parse(me.GetMay())
	if err != nil {
		return nil // roles of a later version
	}
	for _, q := range w.cfg.Queues {
		if !may.May(rights.Work, q.Name) {
			return fmt.Errorf("%w: %s may not work on %s", leaderconn.ErrNotAllowed, me.GetToken(), q.Name)
		}
	}
	return nil
}
