package sim

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// worker is a worker id, under which one process after another runs.
type worker struct {
	env       *simEnv
	name      string
	queues    []string
	weights   []uint32
	labels    map[string]string
	slots     int
	pull      bool
	token     string // the token's name; empty: the worker has the cluster key
	steps     bool   // its processes support steps
	resources []*fsmpb.Amount
	release   release

	boots       int
	alive       bool
	frozenUntil int64  // the process does nothing until this time
	session     uint64 // the session that the process believes it has
	pollSeq     uint64
	jobs        []*job // its attempts whose outcome is not acknowledged yet, in order of arrival
	reported    []*job // its past attempts, whose reports it may repeat
}

// job is a worker's record of one attempt.
type job struct {
	task, fence uint64
	boot        string
	program     string
	// suspension is set if the attempt ends by suspending or restarting its task (verb "park").
	// Only its Park, Suspend or Restart field is set.
	suspension *fsmpb.Failure
	verb       string
	digest     uint64
	hold       fsm.HoldScope // what a snooze holds
	holdFor    int64         // the delay of a snooze with a hold
	done       bool          // the handler has finished, but the report is not acknowledged yet
}

// isRelease reports whether the job ends by releasing its task.
func (j *job) isRelease() bool {
	return j.verb == "release" || j.verb == "unwell" || j.verb == "cannot run"
}

func newWorker(env *simEnv, name string) *worker {
	w := &worker{env: env, name: name, queues: []string{"a", "b"}, labels: map[string]string{}, slots: 1 + env.rng.IntN(4)}
	if env.chance(0.3) {
		w.queues = w.queues[:1]
	}
	w.weights = []uint32{1, 1}
	if env.cfg.weights && env.chance(0.8) {
		w.weights = []uint32{1 + env.rng.Uint32N(5), 1 + env.rng.Uint32N(5)}
	}
	if env.cfg.labels && env.chance(0.5) {
		w.labels["gpu"] = "a100"
	}
	if env.cfg.broadcasts {
		w.labels["role"] = roleLabels[env.rng.IntN(2)]
	}
	w.pull = env.chance(env.cfg.pullRate)
	w.steps = env.cfg.steps && (len(env.workers) == 0 || env.chance(0.8))
	if env.cfg.tokens && env.chance(0.6) {
		w.token = tokenNames[env.rng.IntN(len(tokenNames))]
	}
	w.resources = env.randomResources()
	return w
}

func (w *worker) boot() string { return fmt.Sprintf("%s-%d", w.name, w.boots) }

// runInProcess runs do in the process with the given boot id. It does nothing if that process has
// died, and waits if the process is frozen.
func (w *worker) runInProcess(boot string, do func()) {
	switch {
	case !w.alive || w.boot() != boot:
	case w.env.now < w.frozenUntil:
		w.env.after(w.frozenUntil-w.env.now+w.env.rng.Int64N(10*millisecond), func() { w.runInProcess(boot, do) })
	default:
		do()
	}
}

// after runs do after d nanoseconds, unless the current process has died by then.
func (w *worker) after(d int64, do func()) {
	boot := w.boot()
	w.env.after(d, func() { w.runInProcess(boot, do) })
}

// start starts the worker's next process.
func (w *worker) start() {
	if w.alive {
		return
	}
	w.boots++
	w.alive = true
	w.frozenUntil = 0
	w.session = 0
	w.jobs = nil
	w.pollSeq = 0
	w.attach()
	w.sendHeartbeat()
	if w.pull {
		w.poll()
	}
}

// crash kills the process, and schedules the start of the next one.
func (w *worker) crash() {
	if !w.alive {
		return
	}
	w.env.cover["worker died"]++
	w.reported = append(w.reported, w.jobs...)
	w.alive = false
	d := w.env.rng.Int64N(15 * second)
	if w.env.chance(0.3) {
		d = w.env.rng.Int64N(second)
	}
	w.env.after(d, w.start)
}

func (w *worker) freeze() {
	if !w.alive {
		return
	}
	w.env.cover["worker frozen"]++
	w.frozenUntil = w.env.now + w.env.rng.Int64N(30*second)
	if w.env.hasFeature(feature.Supervision) && w.env.chance(0.5) {
		w.env.after(second, w.reportBlocked)
	}
}

// attach opens the session, and lists the attempts that the process holds.
func (w *worker) attach() {
	held := w.heldFences()
	if w.env.chance(0.05) {
		held = append(held, w.env.rng.Uint64N(50)) // a fencing token that the process does not hold
	}
	open := &fsmpb.OpenSession{
		Worker: w.name, Boot: w.boot(), Labels: w.labels, Slots: uint32(w.slots), Ttl: sessionTTL, Held: held,
		Pull: w.pull, Takeover: w.shouldTakeOver(),
	}
	for i, q := range w.queues {
		open.Queues = append(open.Queues, &fsmpb.QueueWeight{Queue: q, Weight: w.weights[i]})
	}
	w.addCapabilities(open)
	w.addDeclarations(open)
	w.addLimits(open)
	open.Supervises = w.supervises()
	open.Compensates = w.env.hasFeature(feature.Compensations) && (w.env.faultsOver || w.env.chance(0.8))
	open.Blobs = w.env.hasBlobs() && (w.env.faultsOver || w.env.chance(0.8))
	open.Steps = w.steps && w.env.atLevel2()
	if w.env.atLevel2() {
		open.Has = w.resources
	}
	boot := w.boot()
	w.sendCommand(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: open}}, boot, func(r fsm.Result) { w.handleAttachResult(r) })
	w.after(2*second+w.env.rng.Int64N(second), func() {
		if w.session == 0 {
			w.attach()
		}
	})
}

// heldFences lists the fencing tokens of the process's attempts.
func (w *worker) heldFences() (held []uint64) {
	for _, j := range w.jobs {
		held = append(held, j.fence)
	}
	return held
}

// shouldTakeOver reports whether the leader believes that an older process of the worker is dead.
// The belief is sometimes wrong.
func (w *worker) shouldTakeOver() bool {
	s := w.env.table.SessionOf(w.name)
	return s == nil || w.env.now-w.env.leader.lastHeartbeats[s.ID] > 2*heartbeatInterval || w.env.chance(0.3)
}

func (w *worker) handleAttachResult(r fsm.Result) {
	switch r.Outcome {
	case fsm.BootReplaced:
		w.crash()
	case fsm.Accepted:
		w.session = r.Session.ID
		w.env.leader.lastHeartbeats[w.session] = w.env.now
		for _, fence := range r.Aborts {
			w.retireJob(fence)
		}
		w.reported = slices.DeleteFunc(w.reported, w.isRunningAgain)
		w.receive(w.boot(), r.Tasks)
		w.declareSchedules()
	}
}

// isRunningAgain reports whether the session has the attempt of a retired job. That happens if the job's
// report was rejected for a lost session just before an attach that still listed it. A real worker forgets
// an attempt after its report, and so runs it again.
func (w *worker) isRunningAgain(j *job) bool {
	t, _ := w.env.table.Task(j.task)
	return t != nil && t.State == fsm.Running && t.Fence == j.fence && t.Session == w.session
}

// sendCommand sends a command, and calls onResult if both the command and its response arrive.
func (w *worker) sendCommand(c *fsmpb.Command, boot string, onResult func(fsm.Result)) {
	if !w.authorize(c) {
		return
	}
	c = w.env.withBlobs(c, c.Token)
	c.Principal = "worker:" + w.name
	w.env.send(func() {
		w.env.propose(c, func(r fsm.Result) {
			w.env.send(func() { w.runInProcess(boot, func() { onResult(r) }) })
		})
	})
}

// sendHeartbeat sends a heartbeat, and schedules the next. The process attaches again if its
// session is gone, and sometimes without a reason, as when a stream breaks.
func (w *worker) sendHeartbeat() {
	session := w.session
	w.env.send(func() {
		s := w.env.table.Session(session)
		if w.env.leader.up && s != nil && s.Worker == w.name {
			w.env.leader.lastHeartbeats[session] = w.env.now
			return
		}
		w.env.send(func() {
			w.after(0, func() {
				if w.session == session {
					w.session = 0
					w.attach()
				}
			})
		})
	})
	if w.session != 0 && w.env.chance(0.05) {
		w.attach()
	}
	w.after(heartbeatInterval, w.sendHeartbeat)
}

// poll requests tasks, and schedules the next poll. It sometimes reuses the poll number, as after a
// lost response.
func (w *worker) poll() {
	if w.session != 0 {
		if !w.env.chance(0.3) {
			w.pollSeq++
		}
		c := &fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{
			Session: w.session, PollSeq: max(w.pollSeq, 1), PollMax: uint32(1 + w.env.rng.IntN(w.slots)), Beats: true,
			PollHeld: &fsmpb.PollHeld{Fences: w.heldFences()},
		}}}
		boot := w.boot()
		w.sendCommand(c, boot, func(r fsm.Result) {
			if r.Outcome == fsm.NoSession {
				w.session = 0
				w.attach()
			}
			w.receive(boot, r.Tasks)
		})
	}
	w.after(200*millisecond+w.env.rng.Int64N(second), w.poll)
}

// receive starts the assignments that are meant for this process and that it does not know yet.
func (w *worker) receive(boot string, tasks []*fsm.Task) {
	w.runInProcess(boot, func() {
		for _, t := range tasks {
			if t.Attempt == nil || t.Boot != boot || w.knowsFence(t.Fence) {
				continue
			}
			j := &job{task: t.ID, fence: t.Fence, boot: boot, verb: "complete", digest: w.env.rng.Uint64()}
			switch p := w.env.rng.Float64(); {
			case p < 0.1:
				j.verb = "fail"
			case p < 0.15:
				j.verb = "release"
			case p < 0.18:
				j.verb = "snooze"
			case p < 0.2:
				j.verb = "permanent"
			}
			if verb := w.randomReleaseVerb(t); verb != "" {
				j.verb, j.program = verb, []string{"ls", "cp"}[w.env.rng.IntN(2)]
			}
			if j.isRelease() {
				j.digest = 0
			}
			w.runSteps(j, t)
			w.maybeSubmitSuccessor(t)
			w.jobs = append(w.jobs, j)
			if t.ID%97 == 5 && !w.env.faultsOver { // this task kills every process that runs it
				w.after(w.env.rng.Int64N(100*millisecond), w.crash)
				continue
			}
			d := w.randomDuration()
			if t.Extras != nil && t.Extras.Target != nil && w.env.chance(0.2) && !w.env.faultsOver { // long enough for the worker to disappear during the attempt
				d += w.env.rng.Int64N(15 * second)
			}
			w.after(d, func() { w.finish(j) })
		}
	})
}

// randomDuration returns how long an attempt runs, which is usually less than its timeout.
func (w *worker) randomDuration() int64 {
	if w.env.chance(0.05) && !w.env.faultsOver {
		return w.env.rng.Int64N(15 * second)
	}
	return w.env.rng.Int64N(300 * millisecond)
}

func (w *worker) knowsFence(fence uint64) bool {
	return slices.ContainsFunc(w.jobs, func(j *job) bool { return j.fence == fence }) ||
		slices.ContainsFunc(w.reported, func(j *job) bool { return j.fence == fence && j.boot == w.boot() })
}

// stop asks an attempt to stop. Some handlers ignore the request.
func (w *worker) stop(fence uint64) {
	w.after(w.env.rng.Int64N(second), func() {
		for _, j := range w.jobs {
			if j.fence == fence && (w.env.faultsOver || w.env.chance(0.8)) {
				j.verb = "fail"
				w.finish(j)
				return
			}
		}
	})
}

// finish reports an attempt's outcome repeatedly until it gets a response.
func (w *worker) finish(j *job) {
	if !slices.Contains(w.jobs, j) {
		return
	}
	if !j.done {
		w.maybeHold(j)
	}
	j.done = true
	batch := []*job{j}
	for _, other := range w.jobs {
		if other != j && other.done && other.verb == j.verb && w.env.chance(0.5) {
			batch = append(batch, other)
		}
	}
	boot := w.boot()
	w.sendCommand(w.reportCommand(batch, boot), boot, func(r fsm.Result) {
		for i := range r.Outcomes {
			w.retireJob(batch[i].fence)
		}
	})
	w.after(second+w.env.rng.Int64N(second), func() { w.finish(j) })
}

func (w *worker) retireJob(fence uint64) {
	w.jobs = slices.DeleteFunc(w.jobs, func(j *job) bool {
		if j.fence == fence {
			w.reported = append(w.reported, j)
		}
		return j.fence == fence
	})
}

func (w *worker) reportCommand(batch []*job, boot string) *fsmpb.Command {
	switch batch[0].verb {
	case "complete":
		c := &fsmpb.Complete{Worker: w.name, Boot: boot}
		for _, j := range batch {
			i := &fsmpb.Completion{Task: j.task, Fence: j.fence, Digest: j.digest, Result: fmt.Append(nil, j.digest)}
			if short := w.env.table.Shortage() != fsm.NotHeld; w.env.cfg.batches && (j.digest%16 == 0 || (short && j.digest%2 == 0)) {
				i.FollowUp = []*fsmpb.TaskSpec{{Queue: w.queues[0], Kind: "k"}}
				if short {
					i.FollowUp = append(i.FollowUp, &fsmpb.TaskSpec{Queue: w.queues[len(w.queues)-1], Kind: "k"})
				}
			}
			if w.env.hasFeature(feature.PendingSignals) && j.digest%3 > 0 {
				i.Signals = []*fsmpb.ReceivedSignals{{Name: "s0", Count: uint32(j.fence % 2), NonePending: j.digest%3 == 1}}
			}
			c.Items = append(c.Items, i)
		}
		return &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: c}}
	case "release", "unwell", "cannot run":
		c := &fsmpb.Release{Worker: w.name, Boot: boot}
		for _, j := range batch {
			c.Items = append(c.Items, w.releaseItem(j))
		}
		return &fsmpb.Command{Kind: &fsmpb.Command_Release{Release: c}}
	}
	c := &fsmpb.Fail{Worker: w.name, Boot: boot}
	for _, j := range batch {
		f := &fsmpb.Failure{Task: j.task, Fence: j.fence, Digest: j.digest, Error: failureMessages[j.task%uint64(len(failureMessages))], Elsewhere: w.env.hasFeature(feature.Avoidance) && j.digest%5 == 0}
		switch {
		case j.verb == "park":
			f.Error = ""
			f.Park = j.suspension.GetPark()
			f.Suspend = j.suspension.GetSuspend()
			f.Restart = j.suspension.GetRestart()
		case j.verb == "permanent":
			f.Permanent = true
		case j.verb == "snooze" && j.hold != fsm.HoldNothing:
			f.Snooze, f.RetryAfter, f.Hold = true, j.holdFor, uint32(j.hold)
		case j.verb == "snooze":
			f.Snooze, f.RetryAfter = true, int64(j.digest%uint64(2*second))
		case j.digest%4 == 0:
			f.RetryAfter = int64(j.digest % uint64(5*second))
		}
		c.Items = append(c.Items, f)
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: c}}
}

// repeatOldReport repeats an old report, possibly from another process, or with another verb or
// digest. The repeat must have no effect.
func (w *worker) repeatOldReport() {
	if len(w.reported) == 0 {
		return
	}
	j := *w.reported[w.env.rng.IntN(len(w.reported))]
	if w.env.chance(0.3) {
		j.digest++
	}
	if w.env.chance(0.3) {
		j.verb = []string{"complete", "fail", "release"}[w.env.rng.IntN(3)]
	}
	if w.env.chance(0.1) {
		j.boot = w.boot()
	}
	if w.env.chance(0.1) {
		j.task = 1 + w.env.rng.Uint64N(100)
	}
	w.env.cover["said again"]++
	w.sendCommand(w.reportCommand([]*job{&j}, j.boot), w.boot(), func(fsm.Result) {})
}

// leave closes the session, or drains it, and starts a new process later.
func (w *worker) leave() {
	if !w.alive || w.session == 0 {
		return
	}
	c := &fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: w.session}}}
	if w.env.chance(0.5) {
		c = &fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: w.session, Draining: true}}}
	}
	w.sendCommand(c, w.boot(), func(fsm.Result) {})
	w.after(3*second, w.crash)
}

// failureMessages are the errors that workers report. The last two are in one error group below
// feature level 7.
var failureMessages = []string{"no", "HTTP 404", "HTTP 500"}
