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
	gates             func(master string) *trust.Negotiator // nil: there is no cluster key
	workers           []*worker
	callers           []*caller
	faultsOver        atomic.Bool            // no more faults occur
	redirectLoopUntil atomic.Int64           // until this time masters that do not lead name each other as the leader
	slept             atomic.Int64           // by how much all wall clocks have jumped together
	losing            atomic.Pointer[master] // the master whose disk is lost, until it is back or replaced
	wg                sync.WaitGroup
	asking            sync.WaitGroup // submitters: their last calls get answers

	mu       sync.Mutex
	cover    map[string]uint64
	problems []string
}

// Report is what one seed showed.
type Report struct {
	Seed      uint64
	Problems  []string // what did not hold
	Entries   uint64
	Tasks     int
	Simulated time.Duration
	Cover     map[string]uint64
}

// maxProblems limits the problems kept for a seed.
const maxProblems = 5

// Run runs the simulation of a seed in a directory of its own, which is best in memory. Call it in
// a bubble of testing/synctest. The masters' logs are written to trace unless that is nil.
func Run(seed uint64, dir string, trace io.Writer) Report {
	env := newSimEnv(seed, dir, trace)
	began := time.Now()
	env.play()
	return Report{
		Seed: seed, Problems: env.problems, Entries: env.journal.last, Tasks: len(env.journal.acked),
		Simulated: time.Since(began), Cover: env.cover,
	}
}

func newSimEnv(seed uint64, dir string, trace io.Writer) *simEnv {
	env := &simEnv{seed: seed, dir: filepath.Join(dir, fmt.Sprintf("seed-%d", seed)), cover: map[string]uint64{}}
	env.log = slog.New(slog.DiscardHandler)
	if trace != nil {
		env.log = slog.New(slog.NewTextHandler(trace, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	env.swarm = drawSwarm(env.random(0))
	env.log.Info("swarm", "is", env.swarm.String())
	env.net = newNetwork(env.random(1), env.swarm)
	env.journal = newJournal(env)
	for i := range env.swarm.masters {
		m := newMaster(env, i)
		m.clock.Store(int64(env.chance(m.rng, 2*env.swarm.offset) - env.swarm.offset))
		m.began, m.rate = time.Now(), env.swarm.rates*(1.5*m.rng.Float64()-0.5)
		env.masters = append(env.masters, m)
	}
	return env
}

// random returns one of the seed's streams of random numbers.
func (env *simEnv) random(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(env.seed, stream)) }

// chance draws a time below most.
func (env *simEnv) chance(r *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(most) + 1))
}

// attemptDuration returns how long an attempt takes. Now and then it is long, and often if it is
// not the first one: then a worker that was taken for lost reports while the new attempt runs.
func (env *simEnv) attemptDuration(r *rand.Rand, attempt int) time.Duration {
	if long := r.IntN(20); long == 0 || attempt > 1 && long < 10 {
		return env.chance(r, 12*time.Second)
	}
	return env.chance(r, 300*time.Millisecond)
}

// later calls do after a while, or as soon as no more faults occur.
func (env *simEnv) later(d time.Duration, do func()) {
	env.wg.Go(func() {
		const look = time.Second
		for ; d > 0 && !env.faultsOver.Load(); d -= look {
			_ = sleep(context.Background(), min(d, look))
		}
		do()
	})
}

func (env *simEnv) reached(what string) { env.reachedTimes(what, 1) }

func (env *simEnv) reachedTimes(what string, n uint64) {
	env.mu.Lock()
	defer env.mu.Unlock()
	env.cover[what] += n
}

// failf records a violation.
func (env *simEnv) failf(format string, args ...any) {
	env.mu.Lock()
	defer env.mu.Unlock()
	text := fmt.Sprintf(format, args...)
	env.log.Error("violation", "is", text)
	if len(env.problems) < maxProblems {
		env.problems = append(env.problems, text)
	}
}

// play runs the part with faults, ends them, waits until everything has ended, and checks the
// records.
func (env *simEnv) play() {
	if err := os.RemoveAll(env.dir); err != nil {
		env.failf("clear the directory: %v", err)
	}
	for _, m := range env.masters {
		m.start(diskCopy{dir: m.path()})
	}
	ctx, end := context.WithCancel(context.Background())
	var working, harming sync.WaitGroup
	for i := range env.swarm.submitters {
		c := newSubmitter(env, i)
		env.callers = append(env.callers, c.caller)
		env.asking.Go(func() { c.run(ctx) })
	}
	if env.swarm.archives {
		c := newSubmitter(env, archivist)
		env.asking.Go(func() { c.feedArchive(ctx) })
	}
	if env.swarm.workflows {
		c := newSubmitter(env, workflowSubmitter)
		env.asking.Go(func() { c.feedWorkflows(ctx) })
	}
	if env.swarm.tenants {
		for i, queue := range []string{"a", "b"} {
			c := &tenant{submitter: newSubmitter(env, firstTenant+i), queue: queue}
			env.asking.Go(func() { c.run(ctx) })
		}
	}
	if env.swarm.blobs {
		env.asking.Go(func() { newSubmitter(env, blobProducer).feedBlobs(ctx) })
		working.Go(func() { newSubmitter(env, blobWorker).workOnBlobs(ctx) })
	}
	for k := range env.swarm.programs {
		p := newProgram(env, k)
		env.callers = append(env.callers, p.caller)
		env.asking.Go(func() { p.run(ctx) })
	}
	for i := range env.swarm.workers {
		o := newWorker(env, i)
		env.workers, env.callers = append(env.workers, o), append(env.callers, o.caller)
		working.Go(func() { o.run(ctx) })
	}
	harm, calm := context.WithTimeout(ctx, env.swarm.length)
	harming.Go(func() { newNemesis(ctx, env).run(harm) })
	harming.Wait()
	<-harm.Done()
	calm()
	env.heal()
	answered := make(chan struct{})
	env.wg.Go(func() { env.asking.Wait(); close(answered) })
	patience := env.drainWithin()
	drained := env.within(patience, func() bool { return env.drained(answered) })
	if drained {
		env.within(replaceWithin, func() bool { return env.losing.Load() == nil }) // the goroutine that waits for it reports a failure
	} else {
		env.failf("not all tasks came to their end within %v: %s (L1)", patience, env.unfinished())
	}
	end()
	env.asking.Wait()
	working.Wait()
	if drained && env.swarm.rates == 0 && !env.within(catchUpWithin, env.timeCaughtUp) {
		env.failf("the cluster's time is still behind the clocks %v after they were set alike", catchUpWithin)
	}
	if drained && env.swarm.archives {
		env.judgeArchives()
	}
	if drained && !env.within(catchUpWithin, env.allCaughtUp) { // also with the closed sessions of the workers
		env.failf("not all masters caught up within %v (L4)", catchUpWithin)
	}
	env.judge()
	env.stop()
}

const catchUpWithin = 90 * time.Second

// drainWithin bounds how long all that was submitted may take once the faults are
// over: an election, a TTL, five times a crashed worker's, back-off, and two seconds,
// several times what an attempt takes, for each task in each of the workers' slots.
func (env *simEnv) drainWithin() time.Duration {
	slots := 0
	for _, o := range env.workers {
		slots += o.slots
	}
	if env.swarm.workflows {
		return 30 * time.Minute // their attempts share a key, and run one at a time
	}
	env.journal.mu.Lock()
	defer env.journal.mu.Unlock()
	return 3*time.Minute + time.Duration(len(env.journal.acked))*2*time.Second/time.Duration(slots)
}

// heal ends all faults: masters start, links are mended, clocks are set alike.
func (env *simEnv) heal() {
	env.faultsOver.Store(true)
	env.net.mu.Lock()
	for _, l := range env.net.links {
		l.cut, l.reject, l.loss, l.late, l.stalls, l.clogged, l.narrow = false, false, 0, 0, 0, time.Time{}, time.Time{}
		for p := range l.pipes {
			p.resend(time.Now())
		}
	}
	env.net.mu.Unlock()
	latest := slices.MaxFunc(env.masters, func(a, b *master) int { return cmp.Compare(a.clock.Load(), b.clock.Load()) }).clock.Load()
	for _, m := range env.masters {
		m.clock.Store(latest)
		m.change(func(d *disk) { d.low, d.hangs = false, time.Time{} })
	}
	for _, c := range env.callers {
		c.apart.Store(0)
	}
}

// within waits until something holds, and reports whether it did in time.
func (env *simEnv) within(d time.Duration, holds func() bool) bool {
	for until := time.Now().Add(d); time.Now().Before(until); {
		if holds() {
			return true
		}
		_ = sleep(context.Background(), 500*time.Millisecond)
	}
	return false
}

// leading returns the node that leads, nil when there is none.
func (env *simEnv) leading() *cluster.Node {
	for _, m := range env.masters {
		if n, _ := m.up(); n != nil && m.leads() {
			return n
		}
	}
	return nil
}

// drained reports whether every call was answered and every task that was
// acknowledged has come to its end.
func (env *simEnv) drained(answered <-chan struct{}) bool {
	select {
	case <-answered:
		return env.unfinished() == ""
	default:
		return false
	}
}

// unfinished describes a task that has not ended, also one of a schedule; "": all have.
func (env *simEnv) unfinished() (text string) {
	n := env.leading()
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
		for t := range m.TasksBefore(0) {
			if t.State <= fsm.Stopping && (t.Kind == "workflow" || t.Kind == tenantKind || t.Queue == blobQueue) {
				text = fmt.Sprintf("task %d of the kind %s is %v", t.ID, t.Kind, t.State)
			}
			if t.Retain == briefly {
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

// timeCaughtUp reports whether the cluster's time has reached the masters' clocks, which are alike.
func (env *simEnv) timeCaughtUp() bool {
	n := env.leading()
	return n != nil && env.masters[0].wall().Sub(time.Unix(0, n.Now())) <= 2*time.Second
}

// allCaughtUp reports whether all masters have applied the same entries.
func (env *simEnv) allCaughtUp() bool {
	index := uint64(0)
	for i, m := range env.masters {
		n, _ := m.up()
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

// judge checks the tables at the end, and then all records.
func (env *simEnv) judge() {
	synctest.Wait()
	env.sameTables()
	for _, m := range env.masters {
		m.checkBlobs(context.Background())
	}
	env.journal.judgeExpiries()
	h := &checker.History{Applied: map[string][]checker.Entry{}, Ops: env.journal.ops, Finals: env.finals()}
	for _, r := range env.journal.log {
		h.Applied["all"] = append(h.Applied["all"], r.Entry)
	}
	slices.SortFunc(h.Applied["all"], func(a, b checker.Entry) int { return cmp.Compare(a.Index, b.Index) })
	r := checker.Check(h, checker.Floor{})
	for _, f := range r.Findings {
		env.failf("%s (%s)", f.Text, f.ID)
	}
	for what, n := range r.Counts {
		env.reachedTimes("checked: "+what, uint64(n))
	}
}

// sameTables compares the masters' tables byte by byte at the end (C1).
func (env *simEnv) sameTables() {
	type at struct {
		index uint64
		sum   [32]byte
	}
	sums := map[at][]string{}
	for i, m := range env.masters {
		n, _ := m.up()
		if n == nil {
			env.failf("%s is not back %v after the last fault", name(i), catchUpWithin)
			continue
		}
		index, sum, err := n.Digest(context.Background())
		if err != nil {
			env.failf("%s has no digest: %v", name(i), err)
		}
		sums[at{index, sum}] = append(sums[at{index, sum}], name(i))
	}
	if len(sums) > 1 {
		env.failf("the masters' tables at the end are not one: %v (C1)", sums)
	}
}

// finals reads every acknowledged task, and compares the answers that workers got with it.
func (env *simEnv) finals() (out []checker.Final) {
	n := env.leading()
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
		for id, e := range env.journal.ended {
			t, _ := m.Task(id)
			if t == nil {
				t = env.journal.archivedTask(id)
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

// stop ends the masters. The bubble finds goroutines that they leave behind.
func (env *simEnv) stop() {
	for _, m := range env.masters {
		m.end(false)
	}
	env.wg.Wait()
	if err := os.RemoveAll(env.dir); err != nil {
		env.failf("clear up: %v", err)
	}
}
