package dashboard

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// workerReader reads workers from this master's state. Only the leader knows which of them are
// disconnected, so on a follower it takes that from the latest health snapshot.
type workerReader struct {
	taskraftv1.WorkerServiceClient
	h *Handler
}

// ListWorkers implements taskraftv1.WorkerServiceClient.
func (r workerReader) ListWorkers(ctx context.Context, req *taskraftv1.ListWorkersRequest, opts ...grpc.CallOption) (*taskraftv1.ListWorkersResponse, error) {
	resp, err := r.WorkerServiceClient.ListWorkers(ctx, req, opts...)
	r.markDisconnected(ctx, resp.GetWorkers()...)
	return resp, err
}

// GetWorker implements taskraftv1.WorkerServiceClient.
func (r workerReader) GetWorker(ctx context.Context, req *taskraftv1.GetWorkerRequest, opts ...grpc.CallOption) (*taskraftv1.GetWorkerResponse, error) {
	resp, err := r.WorkerServiceClient.GetWorker(ctx, req, opts...)
	r.markDisconnected(ctx, resp.GetWorker())
	return resp, err
}

func (r workerReader) markDisconnected(ctx context.Context, workers ...*taskraftv1.Worker) {
	if lead, _ := r.h.cfg.Node.Leader(); lead.Self {
		return
	}
	s := r.h.health.get(ctx)
	for _, w := range workers {
		if s != nil && s.disconnected[w.GetSession()] {
			w.State = taskraftv1.WorkerState_WORKER_AWAY
		}
	}
}

// disconnectedSessions returns the sessions of the disconnected workers in a list from the leader.
func disconnectedSessions(workers []*taskraftv1.Worker) map[uint64]bool {
	sessions := make(map[uint64]bool)
	for _, w := range workers {
		if w.GetState() == taskraftv1.WorkerState_WORKER_AWAY && w.GetSession() != 0 {
			sessions[w.GetSession()] = true
		}
	}
	return sessions
}
