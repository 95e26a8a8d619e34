package loadgen

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// runWorker runs the i-th worker until ctx is done.
func (r *loadRun) runWorker(ctx context.Context, i, slots int) error {
	cfg := worker.DefaultConfig()
	caller := &r.cfg.Caller
	cfg.Masters = r.cfg.Masters
	cfg.ClusterKeyFile = caller.ClusterKeyFile
	cfg.Token = caller.Token
	cfg.TokenFile = caller.TokenFile
	cfg.ID = fmt.Sprintf("%s-%d", r.queues[0], i)
	for j, q := range r.queues {
		// A session may name at most 64 queues. If there are at least as many queues as workers,
		// the queues are therefore divided among the workers. Otherwise every worker serves all
		// queues.
		if len(r.queues) < r.cfg.Workers || j%r.cfg.Workers == i {
			cfg.Queues = append(cfg.Queues, worker.Queue{Name: q})
		}
	}
	cfg.Slots = slots
	cfg.Default = r.handleTask
	cfg.OnOutcome = r.onOutcome
	cfg.Logger = r.cfg.Logger
	return worker.Run(ctx, cfg)
}

// handleTask is the no-op handler. It only records the time from the task's submit until now.
func (r *loadRun) handleTask(_ context.Context, t *worker.Task) (worker.Result, error) {
	now := r.now()
	if r.measuring.Load() && len(t.Payload) >= timestampBytes {
		r.startLatency.Add(now - time.Duration(binary.LittleEndian.Uint64(t.Payload)))
	}
	r.recorder.recordRun(t.Worker, t.ID, t.Fence, now, r.now())
	return worker.Result{}, nil
}

// onOutcome counts a completion that a master has confirmed. DUPLICATE counts too, because it is
// the response to a retry whose first response was lost.
func (r *loadRun) onOutcome(s worker.Settled) {
	if s.Verb != worker.VerbComplete || (s.Outcome != taskraftv1.Outcome_ACCEPTED && s.Outcome != taskraftv1.Outcome_DUPLICATE) {
		r.rejections.Add(1)
		return
	}
	r.recorder.recordConfirmation(s.Task, s.Fence)
	if r.ledger.complete(s.Task) {
		r.backlogLimit.Give(1)
	}
	r.gaps.recordCompletion()
	if r.measuring.Load() {
		r.completed.Add(1)
	}
}
