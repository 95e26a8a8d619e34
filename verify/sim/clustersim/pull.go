package clustersim

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// pullOnce runs one iteration of a polling worker. It polls, waits for jobs to finish, reports them
// and sends a heartbeat, each in a separate call. It returns at the first error.
func (p *workerProcess) pullOnce(ctx context.Context) error {
	if len(p.jobs) < p.slots {
		if err := p.poll(ctx); err != nil {
			return err
		}
	}
	t := time.NewTimer(200 * time.Millisecond)
	defer t.Stop()
	for waiting := true; waiting; {
		select {
		case j := <-p.finishedJobs:
			j.done = true
		case <-t.C:
			waiting = false
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	p.waitWhileFrozen(ctx)
	for _, j := range slices.Clone(p.jobs) {
		if j.done {
			if err := p.report(ctx, j); err != nil {
				return err
			}
		}
	}
	return p.sendHeartbeat(ctx)
}

// poll requests tasks. It uses the next poll number if the last poll got a response, and otherwise
// repeats the last number. Occasionally it does the opposite.
func (p *workerProcess) poll(ctx context.Context) error {
	fresh := p.seq == 0 || p.pollSucceeded != p.faultChance(0.2)
	if fresh {
		p.seq++
	}
	request := leader.Poll{Hello: p.hello(), Seq: p.seq, Max: p.slots - len(p.jobs), Wait: 300 * time.Millisecond}
	a, err := callMaster(ctx, p.caller, p.leader, func(ctx context.Context, n *cluster.Node) (pollResult, error) {
		before := p.runningFences(n)
		r, _, err := n.Poll(ctx, request)
		return pollResult{r.Tasks, before, p.runningFences(n)}, err
	})
	p.pollSucceeded = err == nil
	if err != nil {
		return err
	}
	if len(a.tasks) > 0 {
		p.reached("poll got tasks")
	}
	if fresh && slices.ContainsFunc(a.tasks, func(t *fsm.Task) bool { return slices.Contains(a.before, t.Fence) }) {
		p.reached("poll got what was unheard of")
	}
	p.receive(ctx, a.tasks)
	if fresh && len(a.tasks) < request.Max {
		p.checkUnknownAttempts(a)
	}
	return nil
}

// pollResult is the response to a poll, with the fencing tokens that the session was running before
// and after the poll.
type pollResult struct {
	tasks         []*fsm.Task
	before, after []uint64
}

// runningFences returns the fencing tokens of the process's running attempts, according to a
// master's state.
func (p *workerProcess) runningFences(n *cluster.Node) (fences []uint64) {
	_, _ = n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		s := m.SessionOf(p.name)
		if s == nil || s.Boot != p.boot {
			return
		}
		for t := range m.HeldTasks(s.ID) {
			if t.State == fsm.Running {
				fences = append(fences, t.Fence)
			}
		}
	})
	return fences
}

// checkUnknownAttempts checks that no attempt stays unknown to the process. A delayed poll may have
// been assigned tasks that the process does not know of, but the next response with space for them
// must contain them.
func (p *workerProcess) checkUnknownAttempts(a pollResult) {
	previous := p.unknownFences
	p.unknownFences = nil
	for _, fence := range a.after {
		if p.findJob(fence) != nil {
			continue
		}
		if slices.Contains(previous, fence) {
			p.failf("%s runs fence %d and was not told of it by poll %d (S6)", p.boot, fence, p.seq)
		}
		p.unknownFences = append(p.unknownFences, fence)
	}
}

// sendHeartbeat reports the fencing tokens that the process holds, and aborts the attempts that the
// master rejects.
func (p *workerProcess) sendHeartbeat(ctx context.Context) error {
	held := p.hello().Held
	aborts, err := callMaster(ctx, p.caller, p.leader, func(ctx context.Context, n *cluster.Node) ([]leader.Abort, error) {
		aborts, _, err := n.Heartbeat(ctx, p.name, p.boot, held)
		return aborts, err
	})
	for _, a := range aborts {
		p.abort(a.Fence, a.Task)
	}
	return err
}
