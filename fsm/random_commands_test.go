package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// commandGenerator draws the commands of one entry from a seed. It favours values that have an
// effect: few workers, few queues, and ids and fences that exist or nearly exist. rapid only draws
// the seeds, and removes entries to shrink a failure. Its own generators favour small numbers, and
// would seldom reach deep states.
type commandGenerator struct {
	seed uint64
	m    *Machine
}

// between draws a number from lo to hi, inclusive.
func (c *commandGenerator) between(lo, hi int64) int64 {
	c.seed++
	return lo + int64(splitmix64(splitmix64(c.seed))%uint64(hi-lo+1))
}

// oneIn returns true with a probability of 1/n.
func (c *commandGenerator) oneIn(n int64) bool { return c.between(1, n) == 1 }

func (c *commandGenerator) pick(choices ...string) string {
	return choices[c.between(0, int64(len(choices))-1)]
}

func (c *commandGenerator) queue() string { return c.pick("", "mail", "news") }

// worker draws a worker id and a boot id. The boot is usually the worker's current one, and
// otherwise a replaced or a new boot.
func (c *commandGenerator) worker() (worker, boot string) {
	worker = c.pick("w1", "w2", "w3")
	w := c.m.sessions.workerStates[worker]
	switch {
	case w == nil:
		return worker, "b0"
	case !c.oneIn(6):
		return worker, w.rec.bootID
	default:
		return worker, fmt.Sprint("b", c.between(0, int64(len(w.rec.rejectedBootIDs))+1))
	}
}

func (c *commandGenerator) id() uint64 { return uint64(c.between(0, int64(c.m.lastTaskID)+1)) }

func (c *commandGenerator) fence() uint64 { return uint64(c.between(0, int64(c.m.lastFence)+1)) }

// issuedFence draws a fence that a process can report as stuck, which excludes fences that have not
// been issued yet.
func (c *commandGenerator) issuedFence() uint64 { return uint64(c.between(0, int64(c.m.lastFence))) }

func (c *commandGenerator) session() uint64 {
	if ids := c.m.sessions.records.Keys(); len(ids) > 0 && !c.oneIn(10) {
		return ids[c.between(0, int64(len(ids))-1)]
	}
	return uint64(c.between(0, int64(c.m.sessions.lastID)+1))
}

// attempt draws the worker and the attempt for a report. The attempt is usually a current one.
func (c *commandGenerator) attempt() (worker, boot string, task, fence uint64) {
	if c.oneIn(10) || c.m.lastTaskID == 0 {
		worker, boot = c.worker()
		return worker, boot, c.id(), c.fence()
	}
	var t *Task
	for range 5 {
		if u, _ := c.m.Task(c.id()); u != nil {
			t = u
		}
		if t != nil && t.Fence != 0 {
			break
		}
	}
	if t == nil {
		return "w1", "a", c.id(), c.fence()
	}
	if len(t.Ended) > 0 && (t.Fence == 0 || c.oneIn(3)) {
		e := t.Ended[c.between(0, int64(len(t.Ended))-1)]
		return e.Worker, e.Boot, t.ID, e.Fence
	}
	return t.Worker, t.Boot, t.ID, t.Fence
}

func (c *commandGenerator) spec() *fsmpb.TaskSpec {
	s := &fsmpb.TaskSpec{
		Queue: c.queue(), Payload: make([]byte, c.between(0, 3)), RequestId: c.pick("", "", "", "r1", "r2"),
		ContentDigest: uint64(c.between(0, 1)), Timeout: new(c.between(1, 20) * Second),
		Priority: new(int32(c.between(-1, 1))), MaxAttempts: new(uint32(c.between(1, 4))),
		BackoffBase: new(c.between(0, 3) * Second),
	}
	switch c.between(0, 5) {
	case 0:
		s.Delay = c.between(0, 20) * Second
	case 1:
		s.ExpiresIn = c.between(1, 20) * Second
	}
	if c.oneIn(5) {
		s.Broadcast = &fsmpb.BroadcastSpec{Require: uint32(c.between(0, 3)), Patience: c.between(1, 40) * Second, Late: c.oneIn(3)}
		if c.oneIn(2) {
			s.Broadcast.Selector = []*fsmpb.Label{{Key: "b", Value: c.pick("2", "3")}}
		}
	}
	if c.oneIn(2) {
		s.Kind = c.pick("mail", "sum", KindCommand, KindCommand)
	}
	if s.Kind == KindCommand && c.m.atLevel(2) && !c.oneIn(4) {
		s.Program = c.pick("ls", "cp")
	}
	if c.oneIn(2) {
		s.Retain = new(c.between(0, 60) * Second)
	}
	if c.oneIn(3) {
		s.Require = c.require()
	}
	if c.m.atLevel(2) && c.oneIn(3) && s.Broadcast == nil {
		s.Needs = c.amounts(3)
	}
	if c.oneIn(3) {
		s.ConcurrencyKey = c.pick("k1", "k2")
	}
	if c.oneIn(4) {
		s.After, s.AfterRun = []uint64{c.id(), c.id()}[:c.between(1, 2)], c.oneIn(2)
	}
	if c.oneIn(6) {
		s.OnSuccess = []*fsmpb.TaskSpec{{Kind: "succeeded", RequestId: "r1"}}
		s.OnDead = []*fsmpb.TaskSpec{{Kind: "dead", Queue: "new", UniqueKey: "u1"}}
	}
	if c.m.atLevel(feature.EndCallbacks) && c.oneIn(6) {
		s.FollowUp = []*fsmpb.TaskSpec{{Kind: "ended", Queue: c.queue()}}
	}
	if c.oneIn(4) {
		s.Labels = singleLabel(c.pick("a", "b"), c.pick("1", "2"))
	}
	if c.oneIn(4) {
		s.UniqueKey, s.UniqueUntilStart = c.pick("u1", "u2"), c.oneIn(2)
		if c.m.atLevel(2) && c.oneIn(2) {
			s.Replace, s.AtLatest = true, c.between(0, 20)*Second
		}
		if c.m.atLevel(feature.Successors) && c.oneIn(2) {
			s.SubmittedBy = c.m.TaskOfUniqueKey(c.m.uniqueKeyOfSpec(s))
		}
	}
	if c.oneIn(5) {
		s.Traceparent, s.Tracestate = []byte(c.pick("t1", "t2")), c.pick("", "v=1")
	}
	return s
}

// amounts draws the resources that a task requests or a session offers, with at most limit of each.
func (c *commandGenerator) amounts(limit int64) []*fsmpb.Amount {
	all := []*fsmpb.Amount{{Name: "mem", Amount: uint64(c.between(1, limit))}, {Name: "gpu", Amount: uint64(c.between(0, limit))}, {Name: "mem", Amount: 1}}
	return all[c.between(0, 1):c.between(1, 3)]
}

func (c *commandGenerator) require() []*fsmpb.Label {
	labels := []*fsmpb.Label{{Key: "b", Value: c.pick("1", "2")}, {Key: "a", Value: "1"}, {Key: "b", Value: c.pick("1", "2")}}
	return labels[c.between(0, 2):c.between(2, 3)]
}

// labels draws the labels of a session, as a Go map.
func (c *commandGenerator) labels() map[string]string {
	return map[string]string{"a": c.pick("1", "1", "2"), "b": c.pick("1", "2"), "c": "3"}
}

// settings draws a SetQueue that changes some of a queue's settings and unsets others.
func (c *commandGenerator) settings() *fsmpb.SetQueue {
	q := &fsmpb.SetQueue{Queue: c.queue()}
	if c.oneIn(2) {
		q.Paused = new(c.oneIn(3))
	}
	if c.m.atLevel(feature.TimedPauses) && c.oneIn(2) {
		q.ResumeAt = c.m.now + c.between(-1, 20)*Second
	}
	if c.oneIn(2) {
		return q
	}
	q.Settings = &fsmpb.QueueSettings{}
	if c.m.atLevel(feature.OrderedQueues) && c.oneIn(4) {
		q.Settings.Ordered, q.Unset = new(uint32(c.between(0, 2))), []uint32{10}
		return q
	}
	if c.m.atLevel(feature.KeyWindows) && c.oneIn(4) {
		q.Settings.IdempotencyWindow = new(c.between(0, 60) * Second)
		return q
	}
	switch c.between(0, 11) {
	case 8, 9:
		q.Settings.Share = new(!c.oneIn(4))
		q.Unset = []uint32{12}
	case 10:
		q.Settings.Weights = map[string]uint32{c.pick("k1", "k2"): uint32(c.between(0, 4)), "": uint32(c.between(0, 2))}
	case 11:
		q.Settings.RatePerKey = &fsmpb.RateLimit{Tokens: uint32(c.between(0, 3)), Period: c.between(0, 20) * Second, Burst: uint32(c.between(0, 3))}
	case 6:
		q.Settings.SelfFence = new(c.oneIn(2))
	case 5:
		q.Settings.MaxTasks, q.Settings.MaxBytes = new(uint64(c.between(3, 12))), new(uint64(c.between(0, 20)))
	case 0:
		q.Settings.RetainCount, q.Settings.RetainBytes = new(uint64(c.between(0, 5))), proto.Uint64(9)
		if c.m.atLevel(feature.DeadRetention) && c.oneIn(2) {
			q.Settings.RetainDead = new(c.between(0, 60) * Second)
			q.Settings.RetainDeadCount = new(uint64(c.between(0, 5)))
			q.Settings.RetainDeadBytes = new(uint64(c.between(0, 60)))
		}
	case 1:
		q.Settings.MaxRunning = new(uint32(c.between(0, 3)))
	case 2:
		q.Settings.MaxRunningPerKey = new(uint32(c.between(0, 2)))
	case 3:
		q.Settings.Rate = &fsmpb.RateLimit{Tokens: uint32(c.between(0, 3)), Period: c.between(0, 20) * Second, Burst: uint32(c.between(0, 3))}
	case 4:
		q.Settings.Ageing = new(c.between(0, 10) * Second)
	default:
		q.Unset = []uint32{uint32(c.between(7, 18)), uint32(c.between(7, 18))}
	}
	return q
}

// change draws new options for a task.
func (c *commandGenerator) change() *fsmpb.Change {
	spec := c.spec()
	change := &fsmpb.Change{Priority: spec.Priority, Timeout: spec.Timeout, MaxAttempts: spec.MaxAttempts}
	if c.oneIn(2) {
		change.Queue = &spec.Queue
	}
	if c.oneIn(2) {
		change.Delay = new(c.between(0, 2) * Second)
	}
	if c.oneIn(4) {
		change.Payload = spec.Payload
	}
	return change
}

// specs draws up to limit tasks for one call, some of which wait for other tasks of the call.
func (c *commandGenerator) specs(limit int64) []*fsmpb.TaskSpec {
	specs := make([]*fsmpb.TaskSpec, c.between(1, limit))
	for i := range specs {
		specs[i] = c.spec()
		if c.oneIn(3) {
			specs[i].AfterItems, specs[i].AfterRun = []uint32{uint32(c.between(0, int64(len(specs))))}, c.oneIn(2)
		}
	}
	return specs
}

func (c *commandGenerator) batch() *fsmpb.BatchSpec {
	return &fsmpb.BatchSpec{
		RequestId: c.pick("", "", "b1", "b2"), ContentDigest: uint64(c.between(0, 1)),
		FollowUp: []*fsmpb.TaskSpec{{Kind: "ended"}}, OnSuccess: []*fsmpb.TaskSpec{{Kind: "all succeeded", After: []uint64{1}}},
	}
}

// batchCommand draws a command about a batch, which is usually the next step for an open batch.
func (c *commandGenerator) batchCommand() *fsmpb.Command {
	id := uint64(c.between(0, int64(c.m.batches.lastID)+1))
	total := uint64(0)
	if b := c.m.Batch(id); b != nil {
		total = b.Total
	}
	switch c.between(0, 7) {
	case 0:
		return openBatchCmd(c.batch())
	case 1, 2, 3:
		return stageCmd(&fsmpb.StageBatch{Batch: id, Offset: total - min(total, uint64(c.between(0, 8)/8)), Digest: uint64(c.between(0, 1)), Tasks: c.specs(4)})
	case 4, 5:
		return commitCmd(id, total, uint64(c.between(0, 1)))
	case 6:
		if c.oneIn(8) {
			return submitBatchCmd(c.batch())
		}
		return submitBatchCmd(c.batch(), c.specs(3)...)
	default:
		return cancelBatchCmd(id, c.pick("", "x"))
	}
}

func (c *commandGenerator) open() *fsmpb.OpenSession {
	worker, boot := c.worker()
	o := &fsmpb.OpenSession{
		Worker: worker, Boot: boot, Slots: uint32(c.between(1, 4)), Takeover: c.oneIn(3), Push: c.pick("", "", "a:1"),
		Labels: c.labels(),
		Queues: []*fsmpb.QueueWeight{{Queue: c.queue(), Weight: 1}, {Queue: c.queue(), Weight: uint32(c.between(0, 3))}},
	}
	for range c.between(0, 4) {
		_, _, _, fence := c.attempt()
		o.Held = append(o.Held, fence)
	}
	if !c.m.atLevel(2) {
		return o
	}
	if c.oneIn(2) {
		o.Kinds = []string{c.pick("mail", "sum"), c.pick(KindCommand, "sum"), ""}[:c.between(1, 3)]
	}
	if c.oneIn(3) {
		o.Programs = []string{c.pick("ls", "cp")}
	}
	o.Steps = !c.oneIn(4)
	if c.m.atLevel(feature.AppSchedules) {
		o.App, o.Schedules = c.pick("", "shop", "shop", "blog"), map[string]string{c.pick("s1", "s2"): c.pick("r1", "r2")}
	}
	if c.m.atLevel(feature.CodeOwners) {
		o.App, o.Supervises = c.pick(o.App, CodeOwner), c.oneIn(2)
	}
	if c.m.atLevel(feature.KindLimits) && c.oneIn(2) {
		o.Limits = []*fsmpb.KindLimit{{Kind: c.pick("mail", "sum"), MaxRunning: uint32(c.between(0, 2))}}
		if c.oneIn(2) {
			o.Limits[0].Rate = &fsmpb.RateLimit{Tokens: uint32(c.between(1, 3)), Period: Second, Burst: uint32(c.between(1, 2))}
		}
		o.Queues[0].Slots = uint32(c.between(0, 2))
	}
	if worker != "w3" { // always the same resources, so that a session's tasks always fit
		o.Has = []*fsmpb.Amount{{Name: "mem", Amount: 4}, {Name: "gpu", Amount: 2}}
	}
	if c.oneIn(4) {
		o.Stuck = []uint64{c.issuedFence()}
	}
	return o
}

// handback draws the release of a task, with a reason from level 2 on.
func (c *commandGenerator) handback(task, fence uint64) *fsmpb.Handback {
	h := &fsmpb.Handback{Task: task, Fence: fence}
	if c.m.atLevel(2) && !c.oneIn(3) {
		h.Reason = uint32(c.between(0, int64(HandbackUnwell)))
		h.Detail = "why"
		h.Program = c.pick("", "ls", "cp")
	}
	return h
}

// steps draws a workflow command: a recorded step, a wait, a restart or a signal.
func (c *commandGenerator) steps(workerAndBoot string, task, fence uint64) *fsmpb.Command {
	name := c.pick("a", "b", "c")
	switch c.between(0, 10) {
	case 0, 1:
		return stepCmd(workerAndBoot, &fsmpb.StepDone{Task: task, Fence: fence, Name: name, Result: make([]byte, c.between(0, 1)), Error: c.pick("", "", "no"), Index: uint32(c.between(0, 1))})
	case 2, 3:
		return signalCmd(&fsmpb.Signal{Task: c.id(), Name: name, Payload: make([]byte, c.between(0, 1)), RequestId: c.pick("", "once")})
	case 4:
		return stepCmd(workerAndBoot, &fsmpb.StepDone{Task: task, Fence: fence, Start: c.waits()})
	case 5, 6, 7:
		return failCmd(workerAndBoot, &fsmpb.Failure{Task: task, Fence: fence, Suspend: &fsmpb.Suspend{Start: c.waits(), Cancel: c.waits()}})
	case 8:
		return failCmd(workerAndBoot, &fsmpb.Failure{Task: task, Fence: fence, Restart: &fsmpb.Restart{Received: []*fsmpb.Amount{{Name: name, Amount: 1}}}})
	}
	return parkCmd(workerAndBoot, task, fence, c.waits()[0])
}

func (c *commandGenerator) waits() (all []*fsmpb.Park) {
	for range c.between(1, 3) {
		p := &fsmpb.Park{Kind: uint32(min(c.between(2, 5), int64(StepCall))), Name: c.pick("a", "b", "c"), Patience: c.between(0, 20) * Second}
		if StepKind(p.Kind) == StepCall {
			p.Call = c.spec()
			p.Patience = 0
			p.Group = c.pick("", "g", "g")
			p.Limit = uint32(c.between(0, 2))
			p.Call.Kind = "completed"
		}
		all = append(all, p)
	}
	return all
}

// stuck draws the slots that a process reports as stuck, or nil for no report.
func (c *commandGenerator) stuck() *fsmpb.StuckSlots {
	if !c.m.atLevel(2) || c.oneIn(2) {
		return nil
	}
	return &fsmpb.StuckSlots{Fences: []uint64{c.issuedFence(), c.issuedFence()}[:c.between(0, 2)]}
}

// running draws the fences that a process reports as running, or nil for no report.
func (c *commandGenerator) running() *fsmpb.PollHeld {
	if c.oneIn(3) {
		return nil
	}
	held := &fsmpb.PollHeld{}
	for range c.between(0, 3) {
		_, _, _, fence := c.attempt()
		held.Fences = append(held.Fences, fence)
	}
	return held
}

// fire draws a fire item that a current or deposed leader might propose, which is usually the one
// that the schedule expects.
func (c *commandGenerator) fire() *fsmpb.FireItem {
	it := &fsmpb.FireItem{Schedule: c.pick("s1", "s2")}
	s := c.m.Schedule(it.Schedule)
	if s == nil {
		return it
	}
	it.SpecVersion, it.FireTime = s.Version, s.NextFire
	if c.oneIn(8) {
		it.SpecVersion--
	}
	if c.oneIn(8) {
		it.FireTime = c.m.now
	}
	it.NextFire = max(s.PlanFrom, s.NextFire) + c.between(-1, 40)*Second
	it.Skip = c.oneIn(4)
	return it
}

func (c *commandGenerator) schedule() *fsmpb.Command {
	name := c.pick("s1", "s2")
	switch c.between(0, 9) {
	case 0:
		return pauseScheduleCmd(name, true)
	case 1, 2:
		return pauseScheduleCmd(name, false)
	case 3:
		return deleteScheduleCmd(name)
	case 4, 5:
		return triggerCmd(name)
	}
	set := &fsmpb.SetSchedule{
		Schedule: name, Task: c.spec(), Misfire: uint32(c.between(0, 2)), MaxMisfires: uint32(c.between(0, 3)), Overlap: uint32(c.between(0, 2)), Replace: c.oneIn(2),
	}
	if c.m.atLevel(feature.AppSchedules) {
		set.App, set.Revision = c.pick("", "shop", "shop", "blog"), c.pick("r1", "r2")
		set.RunAtCreate = c.oneIn(3)
	}
	if c.m.atLevel(feature.CodeOwners) {
		set.App = c.pick(set.App, CodeOwner)
		set.DefaultOverlap, set.KeepOwner = c.oneIn(2), c.oneIn(3)
	}
	if c.m.atLevel(feature.ScheduleSpans) && c.oneIn(4) {
		set.StartAt, set.EndAt = c.m.now+c.between(-5, 5)*Second, c.m.now+c.between(-5, 60)*Second
	}
	return scheduleCmd(set)
}

// command draws one command of any kind, for any caller.
func (c *commandGenerator) command() *fsmpb.Command {
	if c.m.atLevel(5) && c.oneIn(12) {
		return c.withCaller(c.signOn())
	}
	if c.m.atLevel(2) && c.oneIn(15) {
		return c.withCaller(c.token())
	}
	if c.m.atLevel(2) && c.oneIn(12) {
		worker, boot, task, fence := c.attempt()
		return c.withCaller(c.steps(worker+"/"+boot, task, fence))
	}
	return c.withCaller(c.anyCommand())
}

func (c *commandGenerator) anyCommand() *fsmpb.Command {
	worker, boot, task, fence := c.attempt()
	workerAndBoot := worker + "/" + boot
	digest := uint64(c.between(0, 1))
	var cmd *fsmpb.Command
	switch c.between(0, 39) {
	case 0, 1, 2, 3:
		cmd = submitCmd(c.specs(3)...)
		if c.m.atLevel(2) && c.oneIn(10) {
			cmd.GetSubmit().Until = c.m.now + c.between(-1, 2)*Second
		}
	case 4, 5, 6, 7, 8:
		return assignCmd(c.session(), uint32(c.between(0, 3)))
	case 9, 10, 11:
		done := &fsmpb.Completion{Task: task, Fence: fence, Digest: digest, Result: make([]byte, c.between(0, 3))}
		if c.oneIn(5) {
			done.FollowUp = []*fsmpb.TaskSpec{{Kind: "completed", Queue: c.queue(), RequestId: "r2"}}
		}
		cmd = completeCmd(workerAndBoot, done)
	case 12, 13:
		cmd = failCmd(workerAndBoot, &fsmpb.Failure{
			Task: task, Fence: fence, Digest: digest, Error: "e", Permanent: c.oneIn(4),
			Snooze: c.oneIn(4), RetryAfter: c.between(0, 2) * Second,
		})
		if c.m.atLevel(feature.Holds) {
			cmd.GetFail().Items[0].Hold = uint32(c.between(0, 2))
		}
	case 14:
		cmd = releaseCmd(workerAndBoot, c.handback(task, fence))
	case 15:
		cmd = cancelCmd(c.pick("", "x"), c.id())
		if c.m.atLevel(2) && c.oneIn(3) {
			cmd = killCmd(c.pick("", "x"), c.id())
		}
	case 16:
		cmd = &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{c.id()}, Dependents: c.oneIn(2), AtOnce: c.oneIn(4)}}}
		if c.m.atLevel(feature.Updates) && c.oneIn(2) {
			cmd.GetRetry().Change = c.change()
			if c.oneIn(2) {
				cmd = changeCmd(c.change(), c.id(), c.id())
			}
		}
		if c.oneIn(3) {
			cmd = deleteCmd(c.id(), c.id())
		}
		if c.m.atLevel(2) && c.oneIn(5) {
			cmd = forgetCmd(c.pick("r1", "r2", "r3"), "r2")
		}
	case 17, 18:
		return openCmd(c.open())
	case 19:
		return updateCmd(&fsmpb.UpdateSession{
			Session: c.session(), Slots: uint32(c.between(0, 4)), Draining: c.oneIn(5),
			PollSeq: uint64(c.between(0, 4)), PollMax: 2, PollHeld: c.running(), Beats: c.oneIn(3), Queues: []*fsmpb.QueueWeight{{Queue: c.queue(), Weight: 1}, {Queue: c.queue(), Weight: uint32(c.between(1, 2))}},
			Labels: c.labels(), Stuck: c.stuck(),
		})
	case 20:
		return closeCmd(c.session())
	case 21, 22:
		return expireCmd(c.session())
	case 24, 25, 26, 27, 28, 29:
		cmd = c.batchCommand()
	case 30:
		cmd = retryDeadCmd(&fsmpb.RetryDead{Queue: c.pick("", "mail"), Dependents: c.oneIn(2)})
	case 31, 32, 33:
		return fireCmd(c.fire(), c.fire())
	case 34:
		cmd = c.schedule()
	case 35:
		cmd = sweepCmd(&fsmpb.Sweep{What: c.filter(), Reason: c.pick("", "swept")})
		if c.m.atLevel(feature.Updates) && c.oneIn(2) {
			cmd.GetSweep().Action, cmd.GetSweep().Change = uint32(c.between(1, 2)), c.change()
		}
	case 36:
		cmd = drainCmd(worker, c.oneIn(2))
	case 37:
		cmd = removeCmd(worker, c.oneIn(2))
	case 38:
		cmd = pushCmd(&fsmpb.SetPush{Addr: c.pick("a:1", "a:2"), Fixed: c.oneIn(2), Remove: c.oneIn(3)})
	case 23:
		return sparingTickCmd(c.m.now - c.between(-2, 20)*Second)
	default:
		cmd = queueCmd(c.settings())
		if c.oneIn(3) {
			cmd = deleteQueueCmd(c.queue(), c.oneIn(2))
		}
		if c.oneIn(20) {
			cmd = lockCmd(c.oneIn(2))
		}
		if c.oneIn(10) {
			cmd = retentionCmd(uint64(c.between(0, 30)))
		}
		if c.oneIn(20) {
			cmd = archiveCmd(int64(c.between(0, 3)) * Hour)
		}
	}
	if c.oneIn(5) {
		seq := uint64(c.between(1, 6))
		cmd.Call = &fsmpb.Call{
			Client: []byte(c.pick("c1", "c2")), Seq: seq,
			AckedBelow: uint64(c.between(0, int64(seq))), Repeat: c.oneIn(2),
		}
	}
	return cmd
}
