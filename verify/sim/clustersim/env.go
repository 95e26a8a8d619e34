package clustersim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/verify/checker"
)

// simEnv is the environment of one seed's run. All of it is in one bubble of testing/synctest.
type simEnv struct {
	seed              uint64
	swarm             swarm
	dir               string
	log               *slog.Logger
	net               *network
	journal           *journal
	masters           []*master
	newNegotiator     func(master string) *trust.Negotiator // nil if there is no cluster key
	workers           []*worker
	callers           []*caller
	release           atomic.Pointer[release] // the latest release of the workers' application, or nil
	faultsOver        atomic.Bool             // the faults have stopped
	redirectLoopUntil atomic.Int64            // until this time, followers name each other as the leader
	commonClockJump   atomic.Int64            // the total by which all wall clocks have jumped together
	// the one master whose data is lost or damaged, until it has recovered or is replaced
	diskLossVictim atomic.Pointer[master]
	wg             sync.WaitGroup
	clients        sync.WaitGroup // waits for the submitters and programs, until their last calls have responses

	mu       sync.Mutex
	cover    map[string]uint64
	problems []string
}

// Report is the result of one seed.
type Report struct {
	Seed      uint64
	Problems  []string // the violations
	Entries   uint64
	Tasks     int
	Simulated time.Duration
	Cover     map[string]uint64
}

// maxReportedViolations limits the number of violations that are reported for a seed.
const maxReportedViolations = 5

// Run simulates a seed in its own subdirectory of dir, which should be in memory. It must be called
// in a bubble of testing/synctest. The masters' logs are written to trace unless that is nil.
func Run(seed uint64, dir string, trace io.Writer) Report {
	env := newSimEnv(seed, dir, trace)
	start := time.Now()
	env.simulate()
	return Report{
		Seed: seed, Problems: env.problems, Entries: env.journal.lastIndex, Tasks: len(env.journal.acked),
		Simulated: time.Since(start), Cover: env.cover,
	}
}

func newSimEnv(seed uint64, dir string, trace io.Writer) *simEnv {
	env := &simEnv{seed: seed, dir: filepath.Join(dir, fmt.Sprintf("seed-%d", seed)), cover: map[string]uint64{}}
	env.log = slog.New(slog.DiscardHandler)
	if trace != nil {
		env.log = slog.New(slog.NewTextHandler(trace, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	env.swarm = randomSwarm(env.newRand(0))
	env.log.Info("swarm", "is", env.swarm.String())
	env.net = newNetwork(env.newRand(1), env.swarm)
	env.journal = newJournal(env)
	for i := range env.swarm.masters {
		m := newMaster(env, i)
		m.clockOffset.Store(int64(env.randomDuration(m.rng, 2*env.swarm.maxClockOffset) - env.swarm.maxClockOffset))
		m.driftStart, m.driftRate = time.Now(), env.swarm.clockDrift*(1.5*m.rng.Float64()-0.5)
		env.masters = append(env.masters, m)
	}
	return env
}

// newRand returns one of the seed's streams of random numbers.
func (env *simEnv) newRand(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(env.seed, stream)) }

// randomDuration returns a random duration between 0 and limit, inclusive.
func (env *simEnv) randomDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit) + 1))
}

// attemptDuration returns how long an attempt runs. A first attempt is occasionally long, and later
// attempts often are, so that a worker that was presumed lost reports while the new attempt runs.
func (env *simEnv) attemptDuration(r *rand.Rand, attempt int) time.Duration {
	if long := r.IntN(20); long == 0 || (attempt > 1 && long < 10) {
		return env.randomDuration(r, 12*time.Second)
	}
	return env.randomDuration(r, 300*time.Millisecond)
}

// runLater calls do in a new goroutine after d, or earlier if the faults stop.
func (env *simEnv) runLater(d time.Duration, do func()) {
	env.wg.Go(func() {
		const pollInterval = time.Second
		for ; d > 0 && !env.faultsOver.Load(); d -= pollInterval {
			_ = sleep(context.Background(), min(d, pollInterval))
		}
		do()
	})
}

// reached records that the run has reached a situation, for the coverage report.
func (env *simEnv) reached(situation string) { env.reachedTimes(situation, 1) }

func (env *simEnv) reachedTimes(situation string, n uint64) {
	env.mu.Lock()
	defer env.mu.Unlock()
	env.cover[situation] += n
}

// failf records a violation.
func (env *simEnv) failf(format string, args ...any) {
	env.mu.Lock()
	defer env.mu.Unlock()
	text := fmt.Sprintf(format, args...)
	env.log.Error("violation", "is", text)
	if len(env.problems) < maxReportedViolations {
		env.problems = append(env.problems, text)
	}
}

// simulate runs the phase with faults, heals the cluster, waits until all tasks have finished, and
// checks the records.
func (env *simEnv) simulate() {
	if err := os.RemoveAll(env.dir); err != nil {
		env.failf("clear the directory: %v", err)
	}
	for _, m := range env.masters {
		m.start(diskCopy{dir: m.dataDir()})
	}
	ctx, cancel := context.WithCancel(context.Background())
	var workers, nemesisDone sync.WaitGroup
	for i := range env.swarm.submitters {
		c := newSubmitter(env, i)
		env.callers = append(env.callers, c.caller)
		env.clients.Go(func() { c.run(ctx) })
	}
	if env.swarm.archives {
		c := newSubmitter(env, archiveSubmitter)
		env.clients.Go(func() { c.feedArchive(ctx) })
	}
	if env.swarm.workflows {
		c := newSubmitter(env, workflowSubmitter)
		env.clients.Go(func() { c.runWorkflowLoad(ctx) })
	}
	if env.swarm.tenants {
		for i, queue := range []string{"a", "b"} {
			c := &tenant{submitter: newSubmitter(env, firstTenant+i), queue: queue}
			env.clients.Go(func() { c.run(ctx) })
		}
	}
	if env.swarm.blobs {
		env.clients.Go(func() { newSubmitter(env, blobProducer).feedBlobs(ctx) })
		workers.Go(func() { newSubmitter(env, blobWorker).workOnBlobs(ctx) })
	}
	for k := range env.swarm.programs {
		p := newProgram(env, k)
		env.callers = append(env.callers, p.caller)
		env.clients.Go(func() { p.run(ctx) })
	}
	for i := range env.swarm.workers {
		w := newWorker(env, i)
		env.workers = append(env.workers, w)
		env.callers = append(env.callers, w.caller)
		workers.Go(func() { w.run(ctx) })
	}
	if env.swarm.holds {
		env.clients.Go(func() { newSubmitter(env, pauseOperator).pauseQueues(ctx) })
	}
	if env.swarm.apps {
		env.clients.Go(func() { newSubmitter(env, appDeployer).deployReleases(ctx) })
	}
	faultCtx, stopFaults := context.WithTimeout(ctx, env.swarm.duration)
	nemesisDone.Go(func() { newNemesis(ctx, env).run(faultCtx) })
	nemesisDone.Wait()
	<-faultCtx.Done()
	stopFaults()
	env.heal()
	answered := make(chan struct{})
	env.wg.Go(func() { env.clients.Wait(); close(answered) })
	timeout := env.drainTimeout()
	drained := env.waitUntil(timeout, func() bool { return env.isDrained(answered) })
	if drained {
		// on a timeout, the goroutine that waits for that master reports the failure
		env.waitUntil(replaceTimeout, func() bool { return env.diskLossVictim.Load() == nil })
	} else {
		env.failf("not all tasks came to their end within %v: %s (L1)", timeout, env.describeUnfinished())
	}
	cancel()
	env.clients.Wait()
	workers.Wait()
	if drained && env.swarm.clockDrift == 0 && !env.waitUntil(catchUpTimeout, env.timeCaughtUp) {
		env.failf("the cluster's time is still behind the clocks %v after they were set alike", catchUpTimeout)
	}
	if drained && env.swarm.holds && env.swarm.clockDrift == 0 {
		env.checkWakeUps()
	}
	if drained && env.swarm.archives {
		env.checkArchives()
	}
	if drained && !env.waitUntil(catchUpTimeout, env.allCaughtUp) { // including the entries that closed the workers' sessions
		env.failf("not all masters caught up within %v (L4)", catchUpTimeout)
	}
	env.checkHistory()
	env.stopMasters()
}

const catchUpTimeout = 90 * time.Second

// drainTimeout returns how long the submitted tasks may take to finish after the faults stop. It
// allows for an election, a TTL, five more TTLs of a crashing worker, and backoff. It adds two
// seconds per task, several times the usual length of an attempt, divided among the workers' slots.
func (env *simEnv) drainTimeout() time.Duration {
	slots := 0
	for _, w := range env.workers {
		slots += w.slots
	}
	if env.swarm.workflows {
		return 30 * time.Minute // workflows share a key, so their attempts run one at a time
	}
	env.journal.mu.Lock()
	defer env.journal.mu.Unlock()
	return 3*time.Minute + time.Duration(len(env.journal.acked))*2*time.Second/time.Duration(slots)
}

// heal stops all faults. Masters restart, links are repaired, and the clocks get the same offset.
func (env *simEnv) heal() {
	env.faultsOver.Store(true)
	env.net.mu.Lock()
	for _, l := range env.net.links {
		l.cut = false
		l.reject = false
		l.lossRate = 0
		l.lateRate = 0
		l.stallRate = 0
		l.cloggedUntil = time.Time{}
		l.narrowUntil = time.Time{}
		for p := range l.pipes {
			p.resend(time.Now())
		}
	}
	env.net.mu.Unlock()
	latest := slices.MaxFunc(env.masters, func(a, b *master) int { return cmp.Compare(a.clockOffset.Load(), b.clockOffset.Load()) }).clockOffset.Load()
	for _, m := range env.masters {
		m.clockOffset.Store(latest)
		m.updateDisk(func(d *disk) { d.low, d.hangUntil = false, time.Time{} })
	}
	for _, c := range env.callers {
		c.unreachable.Store(0)
	}
}

// waitUntil polls cond for up to d, and reports whether it became true.
func (env *simEnv) waitUntil(d time.Duration, cond func() bool) bool {
	for until := time.Now().Add(d); time.Now().Before(until); {
		if cond() {
			return true
		}
		_ = sleep(context.Background(), 500*time.Millisecond)
	}
	return false
}

// leaderNode returns a node that considers itself the leader, or nil.
func (env *simEnv) leaderNode() *cluster.Node {
	for _, m := range env.masters {
		if n, _ := m.runningNode(); n != nil && m.isLeader() {
			return n
		}
	}
	return nil
}

// isDrained reports whether every call has a response and every acknowledged task has finished.
func (env *simEnv) isDrained(answered <-chan struct{}) bool {
	select {
	case <-answered:
		return env.describeUnfinished() == ""
	default:
		return false
	}
}

// describeUnfinished describes a task that has not finished, or returns "" if all have. It includes
// tasks that are not recorded as acknowledged, such as those of schedules.
func (env *simEnv) describeUnfinished() (text string) {
	n := env.leaderNode()
	if n == nil {
		return "no master leads"
	}
	env.journal.mu.Lock()
	ids := slices.Clone(env.journal.acked)
	env.journal.mu.Unlock()
	_, err := n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		for _, id := range ids {
			if t, _ := m.Task(id); t == nil || t.State <= fsm.Stopping {
				text = fmt.Sprintf("task %d", id)
				if t != nil {
					text += " is " + t.State.String()
				}
				return
			}
		}
		text = describeUnfinishedSchedule(m)
		for t := range m.TasksBefore(0) {
			if t.State <= fsm.Stopping && (t.Kind == "workflow" || t.Kind == tenantKind || t.Queue == blobQueue) {
				text = fmt.Sprintf("task %d of the kind %s is %v", t.ID, t.Kind, t.State)
			}
			if t.Retain == shortRetention && t.State != fsm.Dead { // a dead letter is kept for longer
				text = fmt.Sprintf("task %d is %v, and not archived", t.ID, t.State)
			}
			if t.State <= fsm.Stopping && t.Extras != nil && t.Extras.Schedule != "" {
				text = fmt.Sprintf("task %d of schedule %s is %v", t.ID, t.Extras.Schedule, t.State)
			}
		}
	})
	if err != nil {
		return err.Error()
	}
	return text
}

// timeCaughtUp reports whether the cluster's time has reached the masters' clocks, which agree
// after heal.
func (env *simEnv) timeCaughtUp() bool {
	n := env.leaderNode()
	return n != nil && env.masters[0].wallClock().Sub(time.Unix(0, n.Now())) <= 2*time.Second
}

// allCaughtUp reports whether all masters have applied the same entries.
func (env *simEnv) allCaughtUp() bool {
	index := uint64(0)
	for i, m := range env.masters {
		n, _ := m.runningNode()
		if n == nil {
			return false
		}
		pos := n.Position()
		if i > 0 && pos.Index != index {
			return false
		}
		index = pos.Index
	}
	return true
}

// checkHistory checks the masters' final states, and then the recorded history.
func (env *simEnv) checkHistory() {
	synctest.Wait()
	env.compareStates()
	for _, m := range env.masters {
		m.checkBlobs(context.Background())
	}
	env.journal.checkExpiries()
	h := &checker.History{Applied: map[string][]checker.Entry{}, Ops: env.journal.ops, Finals: env.readFinals()}
	for _, r := range env.journal.log {
		h.Applied["all"] = append(h.Applied["all"], r.Entry)
	}
	slices.SortFunc(h.Applied["all"], func(a, b checker.Entry) int { return cmp.Compare(a.Index, b.Index) })
	r := checker.Check(h, checker.Floor{})
	for _, f := range r.Findings {
		env.failf("%s (%s)", f.Text, f.ID)
	}
	for name, n := range r.Counts {
		env.reachedTimes("checked: "+name, uint64(n))
	}
}

// compareStates checks that all masters have the same index and state digest (C1).
func (env *simEnv) compareStates() {
	type at struct {
		index uint64
		sum   [32]byte
	}
	sums := map[at][]string{}
	for i, m := range env.masters {
		n, _ := m.runningNode()
		if n == nil {
			env.failf("%s is not back %v after the last fault", masterName(i), catchUpTimeout)
			continue
		}
		index, sum, err := n.Digest(context.Background())
		if err != nil {
			env.failf("%s has no digest: %v", masterName(i), err)
		}
		sums[at{index, sum}] = append(sums[at{index, sum}], masterName(i))
	}
	if len(sums) > 1 {
		env.failf("the masters' tables at the end are not one: %v (C1)", sums)
	}
}

// readFinals reads every acknowledged task from the leader. It also checks that each accepted
// completion is the outcome of its task.
func (env *simEnv) readFinals() (out []checker.Final) {
	n := env.leaderNode()
	if n == nil {
		return nil
	}
	_, err := n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		for _, id := range env.journal.acked {
			t, _ := m.Task(id)
			f := checker.Final{Task: id, Gone: t == nil}
			if t != nil {
				f.State = t.State.String()
			}
			if t != nil && t.State == fsm.Succeeded {
				f.Result = string(t.Result)
			}
			out = append(out, f)
		}
		for id, e := range env.journal.completions {
			t, _ := m.Task(id)
			if t == nil {
				t = env.journal.findArchived(id)
			}
			if t == nil || t.State != fsm.Succeeded || !bytes.Equal(t.Result, []byte(e.result)) {
				env.failf("a worker was told that its completion of task %d under fence %d counts, and the table has another end (S4)", id, e.fence)
			}
		}
	})
	if err != nil {
		env.failf("read the end: %v", err)
	}
	return out
}

// stopMasters kills the masters, and removes their files. Package testing/synctest then detects any
// goroutines that they have leaked.
func (env *simEnv) stopMasters() {
	for _, m := range env.masters {
		m.terminate(false)
	}
	env.wg.Wait()
	if err := os.RemoveAll(env.dir); err != nil {
		env.failf("clear up: %v", err)
	}
}
