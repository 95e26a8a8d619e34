package clustersim

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// worker is a worker id, under which one process after another runs.
type worker struct {
	*caller
	queues []fsm.QueueWeight
	slots  int
	pull   bool
	boots  int

	runner      *sdkRunner // nil if the simulator itself implements the worker's processes
	kill        atomic.Pointer[context.CancelFunc]
	deploying   atomic.Bool  // the process is being replaced by one with a new release
	frozenUntil atomic.Int64 // the process does nothing until this time
}

func newWorker(env *simEnv, i int) *worker {
	w := &worker{caller: newCaller(env, fmt.Sprintf("w%d", i+1), uint64(300+i))}
	w.slots = 1 + w.rng.IntN(4)
	w.queues = []fsm.QueueWeight{{Queue: "a", Weight: 1}, {Queue: "b", Weight: 1}}
	w.pull = w.rng.Float64() < env.swarm.pullRate
	if i < env.swarm.sdkWorkers {
		w.host = env.net.hosts[runnerAddress(i)]
		w.runner = &sdkRunner{worker: w, results: map[uint64]string{}}
	}
	return w
}

// run runs one process after another.
func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		processCtx, kill := context.WithCancel(ctx)
		w.kill.Store(&kill)
		w.boots++
		if w.runner != nil {
			w.runner.run(ctx, processCtx)
		} else {
			p := &workerProcess{worker: w, boot: fmt.Sprintf("%s-%d", w.name, w.boots), finishedJobs: make(chan *job)}
			if r, ok := w.currentRelease(); ok {
				p.app, p.revisions = appName, r.revisions()
				c := newCaller(w.simEnv, p.boot, w.rng.Uint64())
				w.wg.Go(func() { c.declareSchedules(processCtx, r) })
			}
			p.run(processCtx)
		}
		kill()
		pause := w.randomDuration(w.rng, 15*time.Second)
		deploying := w.deploying.Swap(false)
		if w.rng.IntN(3) == 0 || w.faultsOver.Load() || deploying {
			pause /= 20
		}
		_ = sleep(ctx, pause)
	}
}

// workerProcess is one simulated process of a worker.
type workerProcess struct {
	*worker
	boot         string
	app          string
	revisions    map[string]string // the schedules that the process declares
	jobs         []*job            // the attempts whose outcome is not acknowledged yet
	finishedJobs chan *job
	seq          uint64 // the number of the last heartbeat or poll

	pollSucceeded bool     // the last poll got a response
	unknownFences []uint64 // the session's running attempts that the process did not know of after the last poll
}

// job is a worker's record of one attempt.
type job struct {
	task, fence uint64
	verb        string // the report to send: complete, fail or release
	digest      uint64
	hold        fsm.HoldScope // if set, the failure is a snooze with this hold
	stop        context.CancelFunc
	done        bool
	reportedAt  time.Time
}

func (p *workerProcess) run(ctx context.Context) {
	for ctx.Err() == nil {
		var err error
		if p.pull {
			err = p.pullOnce(ctx)
		} else {
			err = p.attach(ctx)
		}
		if p.isBootReplaced(err) {
			return
		}
		p.switchMaster(err)
		_ = sleep(ctx, 20*time.Millisecond+p.randomDuration(p.rng, 500*time.Millisecond))
		p.waitWhileFrozen(ctx)
	}
}

func (p *workerProcess) waitWhileFrozen(ctx context.Context) {
	if d := time.Until(time.Unix(0, p.frozenUntil.Load())); d > 0 && !p.faultsOver.Load() {
		_ = sleep(ctx, d)
	}
}

func (p *workerProcess) hello() leader.Hello {
	h := leader.Hello{Worker: p.name, Boot: p.boot, Queues: p.queues, Slots: p.slots, TTL: sessionTTL, App: p.app, Schedules: p.revisions}
	h.Supervises = p.slots%2 == 0 // a job that ignores its abort then succeeds late
	if p.swarm.kindLimits && p.boots%3 != 0 {
		h.Limits = []fsm.KindLimit{{Kind: "k", MaxRunning: uint32(2 + p.slots), Tokens: 50, Period: int64(time.Second), Burst: 5}}
		h.Queues = slices.Clone(h.Queues)
		h.Queues[0].Slots = uint32(max(p.slots/2, 1))
	}
	for _, j := range p.jobs {
		h.Held = append(h.Held, j.fence)
	}
	return h
}

// receive starts the assignments that are meant for this process and that it does not know yet.
func (p *workerProcess) receive(ctx context.Context, tasks []*fsm.Task) {
	for _, t := range tasks {
		if t.Attempt == nil || t.Boot != p.boot || p.findJob(t.Fence) != nil {
			continue
		}
		j := &job{task: t.ID, fence: t.Fence, digest: p.rng.Uint64(), verb: "complete"}
		switch n := p.rng.IntN(100); {
		case n < 10:
			j.verb = "fail"
		case n < 14:
			j.verb = "release"
		case n < 22 && p.mayHold():
			j.verb, j.hold = "fail", []fsm.HoldScope{fsm.HoldQueue, fsm.HoldKey}[n%2]
		}
		var jobCtx context.Context
		jobCtx, j.stop = context.WithCancel(ctx)
		p.jobs = append(p.jobs, j)
		duration := p.attemptDuration(p.rng, int(t.Attempts))
		p.wg.Go(func() {
			_ = sleep(jobCtx, duration)
			select {
			case p.finishedJobs <- j:
			case <-ctx.Done():
			}
		})
	}
}

func (p *workerProcess) findJob(fence uint64) *job {
	i := slices.IndexFunc(p.jobs, func(j *job) bool { return j.fence == fence })
	if i < 0 {
		return nil
	}
	return p.jobs[i]
}

// dropJob stops and removes a job.
func (p *workerProcess) dropJob(fence uint64) {
	p.jobs = slices.DeleteFunc(p.jobs, func(j *job) bool {
		if j.fence == fence {
			j.stop()
		}
		return j.fence == fence
	})
}

// abort asks a job to stop. Some jobs ignore the request.
func (p *workerProcess) abort(fence uint64, task uint64) {
	j := p.findJob(fence)
	switch {
	case j == nil:
	// An abort without a task id means that the session no longer holds the attempt.
	case task == 0:
		p.dropJob(fence)
	case p.rng.IntN(4) > 0:
		if !j.done {
			j.verb = "fail"
		}
		j.stop()
	}
}

// handleOutcome handles the master's response to a job's report.
func (p *workerProcess) handleOutcome(task, fence uint64, o fsm.Outcome) {
	j := p.findJob(fence)
	if j == nil {
		return
	}
	if o == fsm.Accepted && j.verb == "complete" {
		p.journal.recordCompletion(task, completion{fence, p.result(j)})
	}
	p.dropJob(fence)
}

func (p *workerProcess) result(j *job) string { return fmt.Sprint(j.digest) }

func (p *workerProcess) completionItem(j *job) *fsmpb.Completion {
	return &fsmpb.Completion{Task: j.task, Fence: j.fence, Digest: j.digest, Result: []byte(p.result(j))}
}

func (p *workerProcess) failureItem(j *job) *fsmpb.Failure {
	f := &fsmpb.Failure{Task: j.task, Fence: j.fence, Digest: j.digest, Error: "no"}
	if j.hold != fsm.HoldNothing {
		f.Snooze, f.RetryAfter, f.Hold = true, int64(j.digest%uint64(maxHoldTime)), uint32(j.hold)
	}
	return f
}

func (p *workerProcess) releaseItem(j *job) *fsmpb.Handback {
	return &fsmpb.Handback{Task: j.task, Fence: j.fence}
}

// reportCommand returns the command that reports one job.
func (p *workerProcess) reportCommand(j *job) *fsmpb.Command {
	c := &fsmpb.Command{Principal: "worker:" + p.name}
	switch j.verb {
	case "complete":
		c.Kind = &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: p.name, Boot: p.boot, Items: []*fsmpb.Completion{p.completionItem(j)}}}
	case "fail":
		c.Kind = &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: p.name, Boot: p.boot, Items: []*fsmpb.Failure{p.failureItem(j)}}}
	default:
		c.Kind = &fsmpb.Command_Release{Release: &fsmpb.Release{Worker: p.name, Boot: p.boot, Items: []*fsmpb.Handback{p.releaseItem(j)}}}
	}
	return c
}

// report reports a job's outcome in a separate call.
func (p *workerProcess) report(ctx context.Context, j *job) error {
	j.reportedAt = time.Now()
	cmd, i := p.reportCommand(j), p.leader
	a, err := callMaster(ctx, p.caller, i, func(ctx context.Context, n *cluster.Node) (proposalResult, error) {
		res, pos, err := n.Propose(ctx, cmd)
		return proposalResult{res, pos}, err
	})
	if err == nil && len(a.res.Outcomes) == 1 {
		p.journal.recordAck(masterName(i), a.pos)
		p.handleOutcome(j.task, j.fence, a.res.Outcomes[0])
	}
	return err
}
