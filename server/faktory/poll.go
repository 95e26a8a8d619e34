package faktory

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxPollQueues is the maximum number of queues in one poll.
const maxPollQueues = 64

// runRound polls the leader for jobs on behalf of the FETCH commands in r, which all name the same
// queues. To respect the client's order of queues, it first tries the queues with ready tasks one
// by one. Then it waits on all queues together.
func (p *workerProcess) runRound(ctx context.Context, by caller, r pollRound) ([]*assignment, error) {
	if r.first == nil {
		return p.sendPoll(ctx, by, p.queues, r.maxJobs, 0)
	}
	if ready := p.readyQueues(ctx, by, r.first.queues); len(ready) > 1 || len(r.first.queueSet) > maxPollQueues {
		for _, q := range ready {
			if got, err := p.sendPoll(ctx, by, []string{q}, r.maxJobs, 0); err != nil || len(got) > 0 {
				return got, err
			}
		}
	}
	// A poll cannot name that many queues, so wait only on the first ones. A job that arrives in
	// another queue is found by the next FETCH.
	if len(r.first.queueSet) > maxPollQueues {
		return p.sendPoll(ctx, by, r.first.queues[:maxPollQueues], r.maxJobs, r.wait)
	}
	return p.sendPoll(ctx, by, r.first.queueSet, r.maxJobs, r.wait)
}

// readyQueues returns the queues that have a task ready to start, according to this master's state.
// It returns nil for fewer than two queues, where order does not matter.
func (p *workerProcess) readyQueues(ctx context.Context, by caller, queues []string) (out []string) {
	if len(queues) < 2 {
		return nil
	}
	// If the read fails, the result is empty, and the caller polls the queues without regard to
	// their order.
	_ = p.s.read(ctx, by.scope(rights.Work), func(m stateview.View) {
		for _, name := range queues {
			if q := m.Queue(name); q != nil && q.Counts[fsm.Ready] > 0 && q.HeldBy == fsm.NotHeld {
				out = append(out, name)
			}
		}
	})
	return out
}

// sendPoll polls once for up to n jobs. If the outcome of the previous poll is unknown, it reuses
// that poll's sequence number, so that the leader returns the same response.
func (p *workerProcess) sendPoll(ctx context.Context, by caller, queues []string, n uint32, wait time.Duration) ([]*assignment, error) {
	p.queues = queues
	if err := p.initStartIndex(ctx, by); err != nil {
		return nil, err
	}
	held, err := p.heldFencingTokens(ctx, by)
	if err != nil {
		return nil, err
	}
	if !p.outcomeUnknown {
		p.pollSeq++
	}
	p.slots = max(p.slots, uint32(len(held))+n)
	req := &taskraftv1.RequestTaskRequest{
		BootId: p.bootID, Max: n, Slots: p.slots, PollSeq: p.pollSeq, Held: held, Labels: p.labels(),
		Wait: durationpb.New(wait), Ttl: durationpb.New(p.s.cfg.Silence),
	}
	for _, q := range queues {
		req.Queues = append(req.Queues, &taskraftv1.QueueWeight{Queue: q})
	}
	out := new(taskraftv1.RequestTaskResponse)
	p.outcomeUnknown = true
	err = p.s.call(ctx, by, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(p.id)+":poll", req, out))
	if _, final := errors.AsType[*apiError](err); err == nil || (final && ctx.Err() == nil) {
		p.outcomeUnknown = false
	}
	if err != nil {
		return nil, err
	}
	got := make([]*assignment, len(out.GetAssignments()))
	for i, a := range out.GetAssignments() {
		got[i] = &assignment{a, p.id, p.bootID, p.s.observedIndex.Load()}
	}
	p.unappliedAssignments = append(p.unappliedAssignments, got...)
	return got, nil
}

// initStartIndex sets p.startIndex, unless it is already set. The index is recent enough that the
// state shows the jobs that the process fetched earlier: before this master restarted, or over
// connections that have closed. A poll must list those jobs as held by the process, or the leader
// would deliver them again.
func (p *workerProcess) initStartIndex(ctx context.Context, by caller) error {
	if p.startIndex != 0 {
		return nil
	}
	// No API response has supplied a log index yet. Get one with a harmless call, which releases a
	// task that does not exist.
	if p.s.observedIndex.Load() == 0 {
		req := &taskraftv1.ReportTasksRequest{BootId: p.bootID, Releases: []*taskraftv1.Handback{{}}}
		if err := p.s.call(ctx, by, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(p.id)+":report", req, nil)); err != nil {
			return err
		}
	}
	p.startIndex = p.s.observedIndex.Load()
	return nil
}

// heldFencingTokens returns the fencing tokens of the attempts that the process has received and not yet
// reported on.
func (p *workerProcess) heldFencingTokens(ctx context.Context, by caller) (fences []uint64, err error) {
	err = p.s.readAtIndex(ctx, by.scope(rights.Work), p.startIndex, func(m stateview.View) {
		if w := m.OwnWorker(p.id); w != nil && w.Session != nil {
			if !p.outcomeUnknown {
				// Never fall below the session's last sequence number. pollSeq starts from the wall
				// clock, which may have been set back.
				p.pollSeq = max(p.pollSeq, w.Session.PollSeq)
			}
			fences = m.Fences(w.Session)
		}
		p.unappliedAssignments = slices.DeleteFunc(p.unappliedAssignments, func(a *assignment) bool { return a.index <= m.Index() })
	})
	for _, a := range p.unappliedAssignments {
		if !slices.Contains(fences, a.GetFence()) {
			fences = append(fences, a.GetFence())
		}
	}
	return fences, err
}

// labels returns the worker labels for the process, taken from its HELLO. Users see them, and tasks
// can require them.
func (p *workerProcess) labels() map[string]string {
	out := map[string]string{"client": "faktory", "hostname": p.hello.Hostname, "pid": strconv.Itoa(p.hello.PID)}
	for _, l := range p.hello.Labels {
		out[l] = "true"
	}
	return out
}

// release returns undelivered jobs to their queues. They keep their positions, and no attempt is
// counted.
func (p *workerProcess) release(by caller, jobs []*assignment) {
	if len(jobs) == 0 {
		return
	}
	req := &taskraftv1.ReportTasksRequest{BootId: p.bootID}
	for _, a := range jobs {
		req.Releases = append(req.Releases, &taskraftv1.Handback{Task: a.GetTask(), Fence: a.GetFence(), Detail: "the client did not take it"})
	}
	p.reportUndelivered(by, req)
}

// fail fails or snoozes the attempt of a task that cannot be delivered to a client.
func (p *workerProcess) fail(by caller, a *assignment, f *taskraftv1.Failure) {
	f.Task, f.Fence = a.GetTask(), a.GetFence()
	p.reportUndelivered(by, &taskraftv1.ReportTasksRequest{BootId: p.bootID, Failures: []*taskraftv1.Failure{f}})
}

// reportUndelivered tells the leader to release or fail jobs that were not delivered to the client.
// No client waits for the result, so an error is only logged.
func (p *workerProcess) reportUndelivered(by caller, req *taskraftv1.ReportTasksRequest) {
	ctx, cancel := context.WithTimeout(p.s.pollCtx, releaseTimeout)
	defer cancel()
	err := p.s.call(ctx, by, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(p.id)+":report", req, nil))
	if err != nil {
		p.s.cfg.Logger.Warn("failed to report undelivered jobs; they stay reserved until they time out", "worker", p.id, "err", err)
	}
}
