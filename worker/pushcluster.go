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

// A push worker serves the cluster that its configured masters belong to. A restore at their addresses
// changes that cluster. A backup that is restored elsewhere, as in a drill, has the worker's address too,
// and must not get its tasks run.

// clusterCheckInterval is how often a push worker compares cluster ids. That takes no call.
const clusterCheckInterval = 500 * time.Millisecond

// register puts the worker's address on the list, as soon as a leader can be found. It returns the cluster's id.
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
	w.log.Info("registered", "worker", w.cfg.ID, "addr", addr, "master", w.leaderConn.Leader().GetGrpc())
	return cluster, nil
}

// stayRegistered registers again whenever the cluster changes, because a backup may be older than the worker.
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

// checkCallerCluster rejects the leader of another cluster. A worker that has reached no master serves the first
// cluster that calls. Called with mu held.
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
