package fwp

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

// maxPollQueues is how many queues one poll can name.
const maxPollQueues = 64

// runRound asks for the jobs of a round: first in the first queue that has some, then in all.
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
	if len(r.first.queueSet) > maxPollQueues { // a job in the other queues is found by the next FETCH
		return p.sendPoll(ctx, by, r.first.queues[:maxPollQueues], r.maxJobs, r.wait)
	}
	return p.sendPoll(ctx, by, r.first.queueSet, r.maxJobs, r.wait)
}

// readyQueues returns the queues that have something to start, as far as this master knows.
func (p *workerProcess) readyQueues(ctx context.Context, by caller, queues []string) (out []string) {
	if len(queues) < 2 {
		return nil
	}
	_ = p.s.read(ctx, by.scope(rights.Work), func(m stateview.View) { // without an answer all are asked at once
		for _, name := range queues {
			if q := m.Queue(name); q != nil && q.Counts[fsm.Ready] > 0 && q.HeldBy == fsm.NotHeld {
				out = append(out, name)
			}
		}
	})
	return out
}

// sendPoll makes one poll. After one without an answer it is the same one again, whose answer is the same.
func (p *workerProcess) sendPoll(ctx context.Context, by caller, queues []string, n uint32, wait time.Duration) ([]*assignment, error) {
	p.queues = queues
	if err := p.initStartIndex(ctx, by); err != nil {
		return nil, err
	}
	held, err := p.heldFences(ctx, by)
	if err != nil {
		return nil, err
	}
	if !p.outcomeUnknown {
		p.pollSeq++
	}
	p.slots = max(p.slots, uint32(len(held))+n)
	req := &taskraftv1.RequestTaskRequest{
		BootId: p.boot, Max: n, Slots: p.slots, PollSeq: p.pollSeq, Held: held, Labels: p.labels(),
		Wait: durationpb.New(wait), Ttl: durationpb.New(p.s.cfg.Silence),
	}
	for _, q := range queues {
		req.Queues = append(req.Queues, &taskraftv1.QueueWeight{Queue: q})
	}
	out := new(taskraftv1.RequestTaskResponse)
	p.outcomeUnknown = true
	err = p.s.call(ctx, by, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(p.id)+":poll", req, out))
	if _, final := errors.AsType[*apiError](err); err == nil || final && ctx.Err() == nil {
		p.outcomeUnknown = false
	}
	if err != nil {
		return nil, err
	}
	got := make([]*assignment, len(out.GetAssignments()))
	for i, a := range out.GetAssignments() {
		got[i] = &assignment{a, p.id, p.boot, p.s.observedIndex.Load()}
	}
	p.unappliedAssignments = append(p.unappliedAssignments, got...)
	return got, nil
}

// initStartIndex finds out from where on the log has all that the process was given before: by this master before it
// started again, or by connections that have ended. What it does not list as held would come a second time.
func (p *workerProcess) initStartIndex(ctx context.Context, by caller) error {
	if p.startIndex != 0 {
		return nil
	}
	if p.s.observedIndex.Load() == 0 { // the answer to any report has an index: here to one on a task that there is not
		req := &taskraftv1.ReportTasksRequest{BootId: p.boot, Releases: []*taskraftv1.Handback{{}}}
		if err := p.s.call(ctx, by, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(p.id)+":report", req, nil)); err != nil {
			return err
		}
	}
	p.startIndex = p.s.observedIndex.Load()
	return nil
}

// heldFences returns the fences of all that the process was given and has not reported.
func (p *workerProcess) heldFences(ctx context.Context, by caller) (fences []uint64, err error) {
	err = p.s.readAtIndex(ctx, by.scope(rights.Work), p.startIndex, func(m stateview.View) {
		if w := m.OwnWorker(p.id); w != nil && w.Session != nil {
			if !p.outcomeUnknown {
				p.pollSeq = max(p.pollSeq, w.Session.PollSeq) // it began with the time, and clocks may be set back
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

// labels are what the client says of itself, for people and for tasks that require them.
func (p *workerProcess) labels() map[string]string {
	out := map[string]string{"client": "faktory", "hostname": p.hello.Hostname, "pid": strconv.Itoa(p.hello.PID)}
	for _, l := range p.hello.Labels {
		out[l] = "true"
	}
	return out
}

// release gives jobs back that nobody took. They keep their places, and no attempt is counted.
func (p *workerProcess) release(by caller, jobs []*assignment) {
	if len(jobs) == 0 {
		return
	}
	req := &taskraftv1.ReportTasksRequest{BootId: p.boot}
	for _, a := range jobs {
		req.Releases = append(req.Releases, &taskraftv1.Handback{Task: a.GetTask(), Fence: a.GetFence(), Detail: "the client did not take it"})
	}
	p.report(by, req)
}

// fail ends the attempt of a task that no client can take.
func (p *workerProcess) fail(by caller, a *assignment, f *taskraftv1.Failure) {
	f.Task, f.Fence = a.GetTask(), a.GetFence()
	p.report(by, &taskraftv1.ReportTasksRequest{BootId: p.boot, Failures: []*taskraftv1.Failure{f}})
}

// report makes a report that no client waits for.
func (p *workerProcess) report(by caller, req *taskraftv1.ReportTasksRequest) {
	ctx, cancel := context.WithTimeout(p.s.pollCtx, releaseTimeout)
	defer cancel()
	err := p.s.call(ctx, by, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(p.id)+":report", req, nil))
	if err != nil {
		p.s.cfg.Logger.Warn("jobs that no client took wait for the end of their time", "worker", p.id, "err", err)
	}
}
