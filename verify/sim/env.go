package sim

import (
	"container/heap"
	"fmt"
	"io"
	"math/rand/v2"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/verify/model"
)

// simEnv is the environment of one seed's run.
type simEnv struct {
	rng   *rand.Rand
	cfg   swarm
	trace io.Writer // nil disables tracing
	cover Coverage

	targetLevel uint32         // the feature level to which the run upgrades
	onCommit    func(LogEntry) // if set, called for each entry

	now        int64
	timers     timerHeap
	seq        uint64
	faultsOver bool // the faults have stopped

	ackedSteps map[uint64][]ackedStep // the steps that workers know to be recorded, by task
	// effects maps each recorded workflow step with a side effect to the fencing token of the
	// attempt that ran it.
	effects map[string]uint64
	// answers holds, by task, the recorded answers of workflows to clients' requests.
	answers map[uint64][]fsm.Step
	// readers maps each task to the tasks that may read its result, such as its dependents and
	// follow-up tasks.
	readers   map[uint64][]uint64
	workflows []uint64 // the tasks that have been suspended, oldest first

	options map[uint64][]string // for each task, the fields that its submit set

	releases map[string][]release // by application, oldest first
	// queueStops and schedules are the model's state after the previous entry, by name.
	queueStops map[string]model.QueueStops
	schedules  map[string]model.Schedule

	loginHistory loginHistory
	archive      *archive

	bulkRetried     bool // the bulk retry of a large batch has been proposed
	deferComparison bool // skips the comparison with the model after each entry; see ageRecords

	// table is the real state machine under test.
	table    *fsm.Machine
	model    *model.Machine
	follower *follower
	index    uint64
	leader   leader
	rules    map[string]*model.Rule // parsed schedule rules, by their text

	workers       []*worker
	workersByName map[string]*worker
	clients       []*client
}

// Coverage counts how often a run has reached each named situation.
type Coverage map[string]uint64

// coverIf counts a situation if it has been reached.
func (env *simEnv) coverIf(situation string, reached bool) {
	if reached {
		env.cover[situation]++
	}
}

// failure is the panic value of a simulation that has found a violated invariant.
type failure struct{ error }

// failf aborts the simulation because an invariant is violated.
func failf(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

// Report is the result of one seed.
type Report struct {
	Seed      uint64
	Err       error // the violation, or nil
	Entries   uint64
	Simulated int64 // nanoseconds
	Cover     Coverage
}

// Run runs the simulation of a seed. Every entry is written to trace unless that is nil.
func Run(seed uint64, trace io.Writer) Report { return runAtLevel(fsm.Level, seed, trace) }

// runAtLevel is Run as the release with the given feature level would run it. Later levels draw
// different random numbers.
func runAtLevel(level uint32, seed uint64, trace io.Writer) (r Report) {
	env := newSimEnv(seed, trace)
	env.targetLevel = level
	r = Report{Seed: seed, Cover: env.cover}
	defer func() {
		r.Entries, r.Simulated = env.index, env.now-epoch
		switch p := recover().(type) {
		case nil:
		case failure:
			r.Err = p.error
		default:
			r.Err = fmt.Errorf("panic: %v", p)
		}
	}()
	env.play()
	if seed%largeSeedInterval == largeSeedInterval/4 {
		env.runCascades(largeTree)
	}
	if seed%smallTreeSeedInterval == 1 {
		env.runCascades(smallTree)
	}
	if seed%archiveComparisonSeedInterval == 0 && level >= feature.Reloads {
		env.runArchiveComparison()
	}
	if seed%sagaChildrenSeedInterval == 0 {
		env.runSagaChildren()
	}
	return r
}

func newSimEnv(seed uint64, trace io.Writer) *simEnv {
	rng := rand.New(rand.NewPCG(seed, 0x7461736b72616674))
	env := &simEnv{
		rng: rng, cfg: randomSwarm(rng), trace: trace, cover: make(Coverage), now: epoch, targetLevel: fsm.Level,
		table: fsm.New(), model: model.New(), follower: &follower{table: fsm.New()},
		options: make(map[uint64][]string), loginHistory: newLoginHistory(), archive: newArchive(), releases: make(map[string][]release),
		ackedSteps: make(map[uint64][]ackedStep), effects: make(map[string]uint64), readers: make(map[uint64][]uint64), rules: make(map[string]*model.Rule), workersByName: make(map[string]*worker),
	}
	if seed%crowdEvery == 0 {
		env.cfg.enableThousandsOfWorkers(rng)
	}
	if seed%largeSeedInterval == largeSeedInterval/2 {
		env.cfg.enableLargeWork(seed)
	}
	if seed%workflowSeedInterval == 1 {
		env.cfg.enableWorkflowMix(rng)
	}
	env.cfg.holds, env.cfg.apps = seedHasHolds(seed), seedHasApps(seed)
	env.cfg.kindLimits = seedHasKindLimits(seed) && seed%crowdEvery != 0
	env.cfg.users = seed%userSeedInterval == 3
	if seed%blobSeedInterval == 2 && env.cfg.largeWorkKind == 0 && seed%crowdEvery != 0 { // with large batches or thousands of workers, the model would be too slow
		env.cfg.blobs, env.cfg.oldLevel = true, false
	}
	env.tracef("%+v", env.cfg)
	for i := range env.cfg.workers {
		w := newWorker(env, fmt.Sprintf("w%d", i))
		env.workers, env.workersByName[w.name] = append(env.workers, w), w
	}
	for i := range env.cfg.clients {
		env.clients = append(env.clients, newClient(env, i))
	}
	return env
}

func (env *simEnv) tracef(format string, args ...any) {
	if env.trace != nil {
		fmt.Fprintf(env.trace, format+"\n", args...)
	}
}

// play runs the phase with faults, then waits until every task has finished, and finally lets
// retention expire the records.
func (env *simEnv) play() {
	env.elect()
	env.scheduleUpgrade()
	env.configureQueues()
	env.upgradeToLevel2()
	env.toggleTLSOnly()
	env.changeRetention()
	env.changeDeadRetention()
	env.changeShares()
	env.changeOrdering()
	env.changeSettings()
	env.changeTokens()
	env.startUsers()
	env.changeBlobLimit()
	env.undoCancellations()
	env.changePausesAndKeyRates()
	env.deployApps()
	env.changeRetryPolicies()
	for _, w := range env.workers {
		env.after(env.rng.Int64N(second), w.start)
	}
	for _, c := range env.clients {
		env.after(env.rng.Int64N(second), c.run)
	}
	env.startFaults()
	env.startLargeWork()
	env.runUntil(epoch + env.cfg.duration)
	env.drain()
	env.ageRecords()
}

// runUntil advances the clock to the given time, and runs the timers that are due by then.
func (env *simEnv) runUntil(until int64) {
	for len(env.timers) > 0 && env.timers[0].at <= until {
		t := heap.Pop(&env.timers).(timer)
		env.now = t.at
		t.do()
	}
	env.now = until
}

// after calls do in d nanoseconds.
func (env *simEnv) after(d int64, do func()) {
	env.seq++
	heap.Push(&env.timers, timer{env.now + d, env.seq, do})
}

// every calls do repeatedly until the faults stop, at random intervals that average mean. It does
// nothing if mean is 0.
func (env *simEnv) every(mean int64, do func()) {
	if mean == 0 {
		return
	}
	env.after(mean/2+env.rng.Int64N(mean), func() {
		if env.faultsOver {
			return
		}
		do()
		env.every(mean, do)
	})
}

func (env *simEnv) chance(p float64) bool { return env.rng.Float64() < p }

// send delivers a message. Until the faults stop, the message may be lost, duplicated or late.
func (env *simEnv) send(deliver func()) {
	if env.faultsOver {
		env.after(millisecond, deliver)
		return
	}
	if env.chance(env.cfg.lossRate) {
		env.cover["message lost"]++
		return
	}
	copies := 1
	if env.chance(env.cfg.duplicateRate) {
		copies = 2
		env.cover["message doubled"]++
	}
	for range copies {
		d := env.rng.Int64N(env.cfg.maxDelay)
		if env.chance(env.cfg.lateRate) {
			d += env.rng.Int64N(20 * second)
			env.cover["message late"]++
		}
		env.after(d, deliver)
	}
}

type timer struct {
	at  int64
	seq uint64
	do  func()
}

// timerHeap orders timers by time, and then by the order in which they were set.
type timerHeap []timer

func (t timerHeap) Len() int { return len(t) }
func (t timerHeap) Less(i, j int) bool {
	return t[i].at < t[j].at || (t[i].at == t[j].at && t[i].seq < t[j].seq)
}
func (t timerHeap) Swap(i, j int) { t[i], t[j] = t[j], t[i] }
func (t *timerHeap) Push(x any)   { *t = append(*t, x.(timer)) }
func (t *timerHeap) Pop() any {
	old := *t
	last := old[len(old)-1]
	*t = old[:len(old)-1]
	return last
}
