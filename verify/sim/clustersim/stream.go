package clustersim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// streamConn is the connection between a worker's process and its stream on a master. When it
// breaks, it loses the messages in flight, and its two ends notice at different times.
type streamConn struct {
	stream  *leader.Stream
	master  int
	session uint64
	in      chan *delivery
	broken  chan struct{}
	err     error // the cause; valid once broken is closed
}

// delivery is a batch of messages from the master, as the worker receives it.
type delivery struct {
	tasks        []*fsm.Task
	outcomes     []leader.TaskOutcome
	aborts       []leader.Abort
	heartbeatSeq uint64
	attachAgain  bool
}

var errBroken = errors.New("the connection broke")

// isBootReplaced reports whether an error means that this process is permanently rejected.
func (p *workerProcess) isBootReplaced(err error) bool {
	rejected, ok := errors.AsType[*leader.RejectedError](err)
	return ok && rejected.Outcome == fsm.BootReplaced
}

// attach opens a stream, and serves it until the connection closes.
func (p *workerProcess) attach(ctx context.Context) error {
	i, h := p.leader, p.hello()
	sent := time.Now()
	s, err := callMaster(ctx, p.caller, i, func(ctx context.Context, n *cluster.Node) (*leader.Stream, error) {
		s, err := n.Attach(ctx, h)
		if err == nil && ctx.Err() != nil {
			s.Close() // the call has timed out
		}
		return s, err
	})
	if err != nil {
		return err
	}
	p.reached("worker attached")
	w := &streamConn{stream: s, master: i, session: s.Attached().Session, in: make(chan *delivery), broken: make(chan struct{})}
	p.journal.recordHeartbeat(w.session, sent)
	forwardCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.wg.Go(func() { p.forwardMessages(forwardCtx, w) })
	return p.serveStream(ctx, w)
}

// forwardMessages delivers the stream's messages to the worker, until the stream closes, the
// connection breaks or ctx is done.
func (p *workerProcess) forwardMessages(ctx context.Context, w *streamConn) {
	rng := p.newRand(w.session)
	w.err = errBroken
	defer close(w.broken)
	defer p.hangUp(w)
	for {
		b, err := w.stream.Next(ctx)
		if err != nil {
			w.err = err
			return
		}
		d := &delivery{
			tasks: slices.Clone(b.Assignments), outcomes: slices.Clone(b.Outcomes), aborts: slices.Clone(b.Aborts),
			heartbeatSeq: b.HeartbeatSeq, attachAgain: b.AttachAgain,
		}
		_, dead := p.masters[w.master].runningNode()
		if dead == nil || !p.canReach(w.master) || (!p.faultsOver.Load() && rng.Float64() < p.swarm.callLossRate/20) {
			p.reached("stream broken")
			return
		}
		if sleep(ctx, p.swarm.latency+p.randomDuration(rng, p.swarm.jitter)) != nil {
			return
		}
		if b.Moved != nil {
			w.err = &leader.NotLeaderError{Leader: *b.Moved}
			return
		}
		select {
		case w.in <- d:
		case <-ctx.Done():
			return
		}
	}
}

// hangUp lets the master notice that the connection is closed, either immediately or after a delay.
func (p *workerProcess) hangUp(w *streamConn) {
	d := p.randomDuration(p.newRand(w.session+1), 8*time.Second)
	if p.faultsOver.Load() || d < 2*time.Second {
		w.stream.Close()
		return
	}
	p.runLater(d, w.stream.Close)
}

// serveStream runs the worker's side of a stream.
func (p *workerProcess) serveStream(ctx context.Context, w *streamConn) error {
	interval := w.stream.Attached().HeartbeatEvery
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	sent := map[uint64]time.Time{}
	p.resendReports(ctx, w, 0)
	for {
		select {
		case d := <-w.in:
			p.waitWhileFrozen(ctx)
			for _, o := range d.outcomes {
				p.handleOutcome(o.Task, o.Fence, o.Outcome)
			}
			for _, a := range d.aborts {
				p.abort(a.Fence, a.Task)
			}
			p.receive(ctx, d.tasks)
			if at, ok := sent[d.heartbeatSeq]; ok {
				p.journal.recordHeartbeat(w.session, at)
			}
			if d.attachAgain {
				p.reached("worker told to attach again")
				return errBroken
			}
		case j := <-p.finishedJobs:
			p.waitWhileFrozen(ctx)
			j.done = true
			p.sendReport(ctx, w, j)
		case <-ticker.C:
			p.waitWhileFrozen(ctx)
			p.seq++
			sent[p.seq] = time.Now()
			p.sendOnStream(ctx, w, func(context.Context) { w.stream.Heartbeat(p.seq, len(p.jobs), p.heldFencesHash()) })
			p.resendReports(ctx, w, 5*time.Second)
		case <-w.broken:
			return w.err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// resendReports repeats the report of each finished job whose last report is at least minAge old.
func (p *workerProcess) resendReports(ctx context.Context, w *streamConn, minAge time.Duration) {
	for _, j := range slices.Clone(p.jobs) {
		if j.done && time.Since(j.reportedAt) >= minAge {
			p.sendReport(ctx, w, j)
		}
	}
}

// heldFencesHash returns the hash of the held fencing tokens that a heartbeat carries.
func (p *workerProcess) heldFencesHash() (sum uint64) {
	for _, j := range p.jobs {
		sum ^= splitmix64(j.fence)
	}
	return sum
}

func splitmix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// sendReport reports a job on the stream, or occasionally in a separate call.
func (p *workerProcess) sendReport(ctx context.Context, w *streamConn, j *job) {
	j.reportedAt = time.Now()
	if p.rng.IntN(10) == 0 {
		_ = p.report(ctx, j)
		return
	}
	var done []*fsmpb.Completion
	var failed []*fsmpb.Failure
	var released []*fsmpb.Handback
	switch j.verb {
	case "complete":
		done = append(done, p.completionItem(j))
	case "fail":
		failed = append(failed, p.failureItem(j))
	default:
		released = append(released, p.releaseItem(j))
	}
	p.sendOnStream(ctx, w, func(ctx context.Context) { _ = w.stream.Report(ctx, done, failed, released) })
}

// sendOnStream runs do at the master's end of the connection, unless the master is down or
// unreachable.
func (p *workerProcess) sendOnStream(ctx context.Context, w *streamConn, do func(context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, dead := p.masters[w.master].runningNode(); dead == nil || !p.canReach(w.master) {
		return
	}
	if sleep(ctx, p.swarm.latency) == nil {
		do(ctx)
	}
}
