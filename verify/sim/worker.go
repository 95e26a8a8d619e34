package sim

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// worker is a name under which one process after another runs.
type worker struct {
	env     *simEnv
	name    string
	queues  []string
	weights []uint32
	labels  map[string]string
	slots   int
	pull    bool
	token   string // its name; empty: it has the cluster key
	steps   bool   // its processes know steps
	has     []*fsmpb.Amount

	boots    int
	alive    bool
	frozen   int64  // until then it does nothing
	session  uint64 // as far as it knows
	pollSeq  uint64
	jobs     []*job // what it has and whose outcome it has not seen, by arrival
	reported []*job // attempts that it no longer has, for repeated reports
}

// job is one attempt at its worker.
type job struct {
	task, fence uint64
	boot        string
	program     string
	park        *fsmpb.Failure // of the verb "park": only Park, Suspend or Restart is set
	verb        string
	digest      uint64
	done        bool // it has ended and the report is not answered yet
}

// releases reports whether it ends by handing the task back.
func (j *job) releases() bool {
	return j.verb == "release" || j.verb == "unwell" || j.verb == "cannot run"
}

func newWorker(env *simEnv, name string) *worker {
	one := &worker{env: env, name: name, queues: []string{"a", "b"}, labels: map[string]string{}, slots: 1 + env.rng.IntN(4)}
	if env.chance(0.3) {
		one.queues = one.queues[:1]
	}
	one.weights = []uint32{1, 1}
	if env.cfg.weights && env.chance(0.8) {
		one.weights = []uint32{1 + env.rng.Uint32N(5), 1 + env.rng.Uint32N(5)}
	}
	if env.cfg.labels && env.chance(0.5) {
		one.labels["gpu"] = "a100"
	}
	if env.cfg.broadcasts {
		one.labels["role"] = roles[env.rng.IntN(2)]
	}
	one.pull = env.chance(env.cfg.pulls)
	one.steps = env.cfg.steps && (len(env.workers) == 0 || env.chance(0.8))
	if env.cfg.tokens && env.chance(0.6) {
		one.token = tokenNames[env.rng.IntN(len(tokenNames))]
	}
	one.has = env.drawAmounts()
	return one
}

func (o *worker) boot() string { return fmt.Sprintf("%s-%d", o.name, o.boots) }

// act runs do in the process with this boot id: not if that has died, and later if it is frozen.
func (o *worker) act(boot string, do func()) {
	switch {
	case !o.alive || o.boot() != boot:
	case o.env.now < o.frozen:
		o.env.after(o.frozen-o.env.now+o.env.rng.Int64N(10*millisecond), func() { o.act(boot, do) })
	default:
		do()
	}
}

func (o *worker) in(d int64, do func()) {
	boot := o.boot()
	o.env.after(d, func() { o.act(boot, do) })
}

// start begins the next process of the worker.
func (o *worker) start() {
	if o.alive {
		return
	}
	o.boots++
	o.alive, o.frozen, o.session, o.jobs, o.pollSeq = true, 0, 0, nil, 0
	o.attach()
	o.beat()
	if o.pull {
		o.poll()
	}
}

// crash ends the process; another one comes, sooner or later.
func (o *worker) crash() {
	if !o.alive {
		return
	}
	o.env.cover["worker died"]++
	o.reported = append(o.reported, o.jobs...)
	o.alive = false
	d := o.env.rng.Int64N(15 * second)
	if o.env.chance(0.3) {
		d = o.env.rng.Int64N(second)
	}
	o.env.after(d, o.start)
}

func (o *worker) freeze() {
	if !o.alive {
		return
	}
	o.env.cover["worker frozen"]++
	o.frozen = o.env.now + o.env.rng.Int64N(30*second)
}

// attach opens the session and lists the attempts that the process has.
func (o *worker) attach() {
	held := o.fences()
	if o.env.chance(0.05) {
		held = append(held, o.env.rng.Uint64N(50)) // one that it does not have
	}
	open := &fsmpb.OpenSession{
		Worker: o.name, Boot: o.boot(), Labels: o.labels, Slots: uint32(o.slots), Ttl: sessionTTL, Held: held,
		Pull: o.pull, Takeover: o.silent(),
	}
	for i, q := range o.queues {
		open.Queues = append(open.Queues, &fsmpb.QueueWeight{Queue: q, Weight: o.weights[i]})
	}
	o.describe(open)
	open.Blobs = o.env.hasBlobs() && (o.env.faultsOver || o.env.chance(0.8))
	open.Steps = o.steps && o.env.atLevel2()
	if o.env.atLevel2() {
		open.Has = o.has
	}
	boot := o.boot()
	o.ask(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: open}}, boot, func(r fsm.Result) { o.attached(r) })
	o.in(2*second+o.env.rng.Int64N(second), func() {
		if o.session == 0 {
			o.attach()
		}
	})
}

// fences lists what the process has.
func (o *worker) fences() (held []uint64) {
	for _, j := range o.jobs {
		held = append(held, j.fence)
	}
	return held
}

// silent reports whether the leader believes that an older process of the worker
// is gone; at times it is wrong.
func (o *worker) silent() bool {
	s := o.env.table.SessionOf(o.name)
	return s == nil || o.env.now-o.env.leader.beats[s.ID] > 2*beatEvery || o.env.chance(0.3)
}

func (o *worker) attached(r fsm.Result) {
	switch r.Outcome {
	case fsm.BootReplaced:
		o.crash()
	case fsm.Accepted:
		o.session = r.Session.ID
		o.env.leader.beats[o.session] = o.env.now
		for _, fence := range r.Aborts {
			o.forget(fence)
		}
		o.receive(o.boot(), r.Tasks)
	}
}

// ask sends a command and takes the answer, if both arrive.
func (o *worker) ask(c *fsmpb.Command, boot string, answered func(fsm.Result)) {
	if !o.letIn(c) {
		return
	}
	c = o.env.withBlobs(c, c.Token)
	c.Principal = "worker:" + o.name
	o.env.send(func() {
		o.env.propose(c, func(r fsm.Result) {
			o.env.send(func() { o.act(boot, func() { answered(r) }) })
		})
	})
}

// beat sends a heartbeat; without a session it attaches again, and at times for
// no reason, as when a stream breaks.
func (o *worker) beat() {
	session := o.session
	o.env.send(func() {
		s := o.env.table.Session(session)
		if o.env.leader.up && s != nil && s.Worker == o.name {
			o.env.leader.beats[session] = o.env.now
			return
		}
		o.env.send(func() {
			o.in(0, func() {
				if o.session == session {
					o.session = 0
					o.attach()
				}
			})
		})
	})
	if o.session != 0 && o.env.chance(0.05) {
		o.attach()
	}
	o.in(beatEvery, o.beat)
}

// poll asks for tasks, again under the same number when no answer came.
func (o *worker) poll() {
	if o.session != 0 {
		if !o.env.chance(0.3) {
			o.pollSeq++
		}
		c := &fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{
			Session: o.session, PollSeq: max(o.pollSeq, 1), PollMax: uint32(1 + o.env.rng.IntN(o.slots)), Beats: true,
			PollHeld: &fsmpb.PollHeld{Fences: o.fences()},
		}}}
		boot := o.boot()
		o.ask(c, boot, func(r fsm.Result) {
			if r.Outcome == fsm.NoSession {
				o.session = 0
				o.attach()
			}
			o.receive(boot, r.Tasks)
		})
	}
	o.in(200*millisecond+o.env.rng.Int64N(second), o.poll)
}

// receive takes assignments of this process that it does not know yet.
func (o *worker) receive(boot string, tasks []*fsm.Task) {
	o.act(boot, func() {
		for _, t := range tasks {
			if t.Attempt == nil || t.Boot != boot || o.knows(t.Fence) {
				continue
			}
			j := &job{task: t.ID, fence: t.Fence, boot: boot, verb: "complete", digest: o.env.rng.Uint64()}
			switch p := o.env.rng.Float64(); {
			case p < 0.1:
				j.verb = "fail"
			case p < 0.15:
				j.verb = "release"
			case p < 0.18:
				j.verb = "snooze"
			case p < 0.2:
				j.verb = "permanent"
			}
			if verb := o.handsBack(t); verb != "" {
				j.verb, j.program = verb, []string{"ls", "cp"}[o.env.rng.IntN(2)]
			}
			if j.releases() {
				j.digest = 0
			}
			o.takeSteps(j, t)
			o.jobs = append(o.jobs, j)
			if t.ID%97 == 5 && !o.env.faultsOver { // this task kills every process that runs it
				o.in(o.env.rng.Int64N(100*millisecond), o.crash)
				continue
			}
			d := o.duration()
			if t.Extras != nil && t.Extras.Target != nil && o.env.chance(0.2) && !o.env.faultsOver { // long enough for the worker to be gone
				d += o.env.rng.Int64N(15 * second)
			}
			o.in(d, func() { o.finish(j) })
		}
	})
}

// duration is how long an attempt works: mostly shorter than its timeout.
func (o *worker) duration() int64 {
	if o.env.chance(0.05) && !o.env.faultsOver {
		return o.env.rng.Int64N(15 * second)
	}
	return o.env.rng.Int64N(300 * millisecond)
}

func (o *worker) knows(fence uint64) bool {
	return slices.ContainsFunc(o.jobs, func(j *job) bool { return j.fence == fence }) ||
		slices.ContainsFunc(o.reported, func(j *job) bool { return j.fence == fence && j.boot == o.boot() })
}

// stop ends an attempt that is to stop; some handlers ignore it.
func (o *worker) stop(fence uint64) {
	o.in(o.env.rng.Int64N(second), func() {
		for _, j := range o.jobs {
			if j.fence == fence && (o.env.faultsOver || o.env.chance(0.8)) {
				j.verb = "fail"
				o.finish(j)
				return
			}
		}
	})
}

// finish reports how an attempt ended, until there is an answer.
func (o *worker) finish(j *job) {
	if !slices.Contains(o.jobs, j) {
		return
	}
	j.done = true
	batch := []*job{j}
	for _, other := range o.jobs {
		if other != j && other.done && other.verb == j.verb && o.env.chance(0.5) {
			batch = append(batch, other)
		}
	}
	boot := o.boot()
	o.ask(o.report(batch, boot), boot, func(r fsm.Result) {
		for i := range r.Outcomes {
			o.forget(batch[i].fence)
		}
	})
	o.in(second+o.env.rng.Int64N(second), func() { o.finish(j) })
}

func (o *worker) forget(fence uint64) {
	o.jobs = slices.DeleteFunc(o.jobs, func(j *job) bool {
		if j.fence == fence {
			o.reported = append(o.reported, j)
		}
		return j.fence == fence
	})
}

func (o *worker) report(batch []*job, boot string) *fsmpb.Command {
	switch batch[0].verb {
	case "complete":
		c := &fsmpb.Complete{Worker: o.name, Boot: boot}
		for _, j := range batch {
			i := &fsmpb.Completion{Task: j.task, Fence: j.fence, Digest: j.digest, Result: fmt.Append(nil, j.digest)}
			if short := o.env.table.Shortage() != fsm.NotHeld; o.env.cfg.batches && (j.digest%16 == 0 || short && j.digest%2 == 0) {
				i.FollowUp = []*fsmpb.TaskSpec{{Queue: o.queues[0], Kind: "k"}}
				if short {
					i.FollowUp = append(i.FollowUp, &fsmpb.TaskSpec{Queue: o.queues[len(o.queues)-1], Kind: "k"})
				}
			}
			if o.env.has(feature.PendingSignals) && j.digest%3 > 0 {
				i.Signals = []*fsmpb.ReceivedSignals{{Name: "s0", Count: uint32(j.fence % 2), NonePending: j.digest%3 == 1}}
			}
			c.Items = append(c.Items, i)
		}
		return &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: c}}
	case "release", "unwell", "cannot run":
		c := &fsmpb.Release{Worker: o.name, Boot: boot}
		for _, j := range batch {
			c.Items = append(c.Items, o.handback(j))
		}
		return &fsmpb.Command{Kind: &fsmpb.Command_Release{Release: c}}
	}
	c := &fsmpb.Fail{Worker: o.name, Boot: boot}
	for _, j := range batch {
		f := &fsmpb.Failure{Task: j.task, Fence: j.fence, Digest: j.digest, Error: "no", Elsewhere: o.env.has(feature.Avoidance) && j.digest%5 == 0}
		switch {
		case j.verb == "park":
			f.Error, f.Park, f.Suspend, f.Restart = "", j.park.GetPark(), j.park.GetSuspend(), j.park.GetRestart()
		case j.verb == "permanent":
			f.Permanent = true
		case j.verb == "snooze":
			f.Snooze, f.RetryAfter = true, int64(j.digest%uint64(2*second))
		case j.digest%4 == 0:
			f.RetryAfter = int64(j.digest % uint64(5*second))
		}
		c.Items = append(c.Items, f)
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: c}}
}

// repeatOldReport repeats an old report, perhaps as another process, with another verb or another
// digest: it must have no effect.
func (o *worker) repeatOldReport() {
	if len(o.reported) == 0 {
		return
	}
	j := *o.reported[o.env.rng.IntN(len(o.reported))]
	if o.env.chance(0.3) {
		j.digest++
	}
	if o.env.chance(0.3) {
		j.verb = []string{"complete", "fail", "release"}[o.env.rng.IntN(3)]
	}
	if o.env.chance(0.1) {
		j.boot = o.boot()
	}
	if o.env.chance(0.1) {
		j.task = 1 + o.env.rng.Uint64N(100)
	}
	o.env.cover["said again"]++
	o.ask(o.report([]*job{&j}, j.boot), o.boot(), func(fsm.Result) {})
}

// leave closes the session, or drains it, and starts a new process later.
func (o *worker) leave() {
	if !o.alive || o.session == 0 {
		return
	}
	c := &fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: o.session}}}
	if o.env.chance(0.5) {
		c = &fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: o.session, Draining: true}}}
	}
	o.ask(c, o.boot(), func(fsm.Result) {})
	o.in(3*second, o.crash)
}
