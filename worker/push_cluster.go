package worker

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A push worker serves only the cluster of the masters in its configuration. That cluster's id
// changes if a backup is restored at their addresses, and the worker then serves the restored
// cluster.
//
// A backup can also be restored at other addresses, as in a recovery drill. That cluster knows the
// worker's address too, but the worker must not run its tasks.

// clusterCheckInterval is how often a push worker checks whether the cluster id has changed. The
// check needs no RPC.
const clusterCheckInterval = 500 * time.Millisecond

// register adds the worker's address to the cluster's list of push workers, and returns the
// cluster's id. It waits until a leader is reachable.
func (w *worker) register(ctx context.Context) (cluster string, err error) {
	addr := w.cfg.Push.addr()
	err = w.leaderConn.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		resp, err := taskraftv1.NewWorkerServiceClient(conn).AddWorker(ctx, &taskraftv1.AddWorkerRequest{Push: addr, Self: true})
		cluster = resp.GetPosition().GetClusterId()
		return err
	})
	if err != nil {
		return "", fmt.Errorf("register %s: %w", addr, leaderconn.WrapAuthError(err))
	}
	w.log.Info("registered as a push worker", "worker", w.cfg.ID, "addr", addr, "master", w.leaderConn.Leader().GetGrpc())
	return cluster, nil
}

// stayRegistered registers the worker again whenever the cluster id changes, because a restored
// backup may predate the worker's registration.
func (w *worker) stayRegistered(ctx context.Context, cluster string) (err error) {
	tick := time.NewTicker(clusterCheckInterval)
	defer tick.Stop()
	for err == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if current := w.leaderConn.Leader().GetClusterId(); current != "" && current != cluster {
			cluster, err = w.register(ctx)
		}
	}
	return err
}

// checkCallerCluster returns an error if a call comes from the leader of another cluster. A worker
// that has not reached any master serves the first cluster that calls it. The caller must hold
// e.mu.
func (e *pushExecutor) checkCallerCluster(caller string) error {
	ours := cmp.Or(e.w.leaderConn.Leader().GetClusterId(), e.cluster, caller)
	if ours != e.cluster {
		e.cluster, e.term = ours, 0
	}
	if caller == ours {
		return nil
	}
	if caller != e.rejectedCluster {
		e.rejectedCluster = caller
		e.w.log.Warn("rejected a call from another cluster: if that cluster replaces ours, let this worker reach its masters, or restart the worker",
			"worker", e.w.cfg.ID, "cluster", ours, "caller", caller)
	}
	return status.Errorf(codes.FailedPrecondition, "this worker serves cluster %s", ours)
}
