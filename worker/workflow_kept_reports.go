package worker

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxHandlerReports = 1000 // per request
	// keptCheckInterval is how often the worker asks the masters whether the live handlers of
	// suspended tasks are still needed.
	keptCheckInterval = 2 * time.Second
)

// handlerReporter tells the masters what has become of the handlers of suspended tasks. It also
// asks them which of the handlers that are still alive are no longer needed. A lost report only
// costs a replay.
type handlerReporter struct {
	w      *worker
	wakeup chan struct{} // signalled when a report is queued

	mu      sync.Mutex
	reports []*taskraftv1.HandlerReport // queued, or being sent
}

// enqueue queues a message for the masters about the handler of a suspended task. t identifies the
// attempt in which the task was suspended.
func (r *handlerReporter) enqueue(t *Task, report *taskraftv1.HandlerReport) {
	report.Task, report.Fence = t.ID, t.Fence
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reports = append(r.reports, report)
	select {
	case r.wakeup <- struct{}{}:
	default:
	}
}

// run sends the queued messages to the masters until ctx is done. It also periodically stops the
// live handlers of suspended tasks that the masters no longer need.
func (r *handlerReporter) run(ctx context.Context) {
	check := time.NewTicker(keptCheckInterval)
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakeup:
			sent := r.flush(ctx)
			r.mu.Lock()
			r.reports = r.reports[sent:]
			r.mu.Unlock()
		case <-check.C:
			r.discardFinished(ctx)
		}
	}
}

// flush sends the queued reports and returns their number, but leaves them in the queue. Reports
// are idempotent.
func (r *handlerReporter) flush(ctx context.Context) int {
	r.mu.Lock()
	reports := r.reports
	r.mu.Unlock()
	for batch := range slices.Chunk(reports, maxHandlerReports) {
		r.call(ctx, &taskraftv1.ReportHandlersRequest{Reports: batch})
	}
	return len(reports)
}

// discardFinished cancels and discards the kept handlers whose tasks have been cancelled or have
// passed their deadlines.
func (r *handlerReporter) discardFinished(ctx context.Context) {
	for batch := range slices.Chunk(r.w.kept.tasksToPoll(), maxHandlerReports) {
		for _, id := range r.call(ctx, &taskraftv1.ReportHandlersRequest{Kept: batch}).GetGone() {
			if k := r.w.kept.take(id); k != nil {
				k.cancel(ErrCancelled)
				k.discard()
			}
		}
	}
}

// call sends req to the leader. If that fails, it logs the error and returns nil.
func (r *handlerReporter) call(ctx context.Context, req *taskraftv1.ReportHandlersRequest) (resp *taskraftv1.ReportHandlersResponse) {
	req.WorkerId, req.BootId = r.w.cfg.ID, r.w.bootID
	err := r.w.leaderConn.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).ReportHandlers(ctx, req)
		return err
	})
	if err != nil {
		r.w.log.Debug("failed to report the handlers of suspended tasks", "worker", r.w.cfg.ID, "err", err)
	}
	return resp
}
