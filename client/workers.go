package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Workers returns the workers that have a session, sorted by id. If gone is true, it also includes
// workers that had a session within the last 24 hours. The running tasks of a worker are counted
// but not listed.
func (c *Client) Workers(ctx context.Context, gone bool, opts ...ReadOption) ([]*taskraftv1.Worker, error) {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	var all []*taskraftv1.Worker
	for token := ""; ; {
		resp, err := read(ctx, c, "list workers", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListWorkersResponse, error) {
			return taskraftv1.NewWorkerServiceClient(conn).ListWorkers(ctx, &taskraftv1.ListWorkersRequest{
				PageSize: listPageSize, PageToken: token, Gone: gone, Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		if err != nil {
			return nil, err
		}
		all = append(all, resp.GetWorkers()...)
		token = resp.GetNextPageToken()
		if token == "" {
			return all, nil
		}
	}
}

// Worker returns one worker with its running tasks.
func (c *Client) Worker(ctx context.Context, id string, opts ...ReadOption) (*taskraftv1.Worker, error) {
	const op = "get worker"
	if bad := checkText(nil, "worker_id", id); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetWorkerResponse, error) {
		return taskraftv1.NewWorkerServiceClient(conn).GetWorker(ctx, &taskraftv1.GetWorkerRequest{WorkerId: id, Consistency: o.consistency, MinIndex: o.minIndex})
	})
	return resp.GetWorker(), err
}

// DrainWorker stops assigning tasks other than broadcasts to a worker, and lets its running tasks
// finish. The drain lasts until [Client.UndrainWorker], even if the worker restarts.
func (c *Client) DrainWorker(ctx context.Context, id string) (*taskraftv1.Worker, error) {
	return c.drainWorker(ctx, "drain worker", &taskraftv1.DrainWorkerRequest{WorkerId: id})
}

// UndrainWorker puts a drained worker back into service.
func (c *Client) UndrainWorker(ctx context.Context, id string) (*taskraftv1.Worker, error) {
	return c.drainWorker(ctx, "undo the drain of worker", &taskraftv1.DrainWorkerRequest{WorkerId: id, Undo: true})
}

func (c *Client) drainWorker(ctx context.Context, op string, req *taskraftv1.DrainWorkerRequest) (*taskraftv1.Worker, error) {
	if bad := checkText(nil, "worker_id", req.GetWorkerId()); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.DrainWorkerResponse, error) {
		req.Call = call
		return taskraftv1.NewWorkerServiceClient(conn).DrainWorker(ctx, req)
	})
	return resp.GetWorker(), err
}

// AddPushWorker registers the address (host:port) of a push worker, which the leader then dials.
func (c *Client) AddPushWorker(ctx context.Context, addr string) error {
	const op = "add worker"
	if bad := checkText(nil, "push", addr); bad != nil {
		return invalidArgument(op, bad...)
	}
	_, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.AddWorkerResponse, error) {
		return taskraftv1.NewWorkerServiceClient(conn).AddWorker(ctx, &taskraftv1.AddWorkerRequest{Push: addr, Call: call})
	})
	return err
}

// RemoveWorker closes a worker's session, unregisters its push address, and permanently rejects its
// process. Another process can reuse the id. If the worker is running tasks, the call fails with
// reason.WorkerBusy, unless force is true. With force, those tasks return to their queues.
func (c *Client) RemoveWorker(ctx context.Context, id string, force bool) error {
	const op = "remove worker"
	if bad := checkText(nil, "worker_id", id); bad != nil {
		return invalidArgument(op, bad...)
	}
	_, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.RemoveWorkerResponse, error) {
		return taskraftv1.NewWorkerServiceClient(conn).RemoveWorker(ctx, &taskraftv1.RemoveWorkerRequest{WorkerId: id, Force: force, Call: call})
	})
	return err
}
