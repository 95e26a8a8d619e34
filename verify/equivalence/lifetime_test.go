package equivalence

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	day int64 = 24 * fsm.Hour
	// A lifetime scenario advances in steps. Tasks are submitted and finish during the first
	// busySteps.
	stepDuration = 12 * fsm.Hour
	busySteps    = 8
	totalSteps   = 250
	// trialsPerSeed is the number of settings changes that are tested for each seed.
	trialsPerSeed = 25

	reportTasks  = 8
	largeReports = 2
	// With these cluster-wide limits, the reports stay within their queue's share of records and
	// blobs.
	clusterRecordLimit = 5 * reportTasks
	clusterBlobLimit   = 10 * largeReports
)

// reportTask is a task of the "reports" queue, whose lifetimes the tests compare.
type reportTask struct {
	submitStep, finishStep int
	large                  bool
	finalState             fsm.State
}

// lifetimeScenario describes the settings and tasks of the "reports" queue.
type lifetimeScenario struct {
	settings   *fsmpb.QueueSettings
	archiveFor int64
	reports    []reportTask
	changeStep int
}

// lifetimeConditions are circumstances that must not shorten any lifetime.
type lifetimeConditions struct {
	change      *fsmpb.Command // a settings change to apply at changeStep, or nil
	neighbours  bool           // other queues use up all capacity for records and blobs
	fullArchive bool           // the archive drops large values
}

// lifetimes holds the number of steps for which each report's record and payload were readable.
type lifetimes struct {
	records, payloads [reportTasks]int
	warned            bool // the state machine predicted that the change would shorten a lifetime
}

// More generous settings keep every finished task readable at least as long, and so does any other change that gives no
// warning (S56).
func TestLifetimesWithOtherSettings(t *testing.T) {
	silentChanges := 0
	for seed := uint64(1); seed <= *seeds*trialsPerSeed; seed++ {
		rng := rand.New(rand.NewPCG(seed, 56))
		s := randomLifetimeScenario(rng)
		unchanged := s.simulate(t, lifetimeConditions{})

		generous := configureReports(moreGenerous(rng, s.settings))
		if seed%3 == 0 {
			generous.Kind = &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: s.archiveFor + oneOf(rng, day, 70*day)}}
		}
		got := s.simulate(t, lifetimeConditions{change: generous})
		if got.warned || !got.isAtLeast(unchanged) {
			t.Fatalf("seed %d differs after %v, from %v:\n got %+v\nwant %+v", seed, generous, s.settings, got, unchanged)
		}

		arbitrary := configureReports(randomSettings(rng))
		got = s.simulate(t, lifetimeConditions{change: arbitrary})
		if got.warned {
			continue
		}
		silentChanges++
		if !got.isAtLeast(unchanged) {
			t.Fatalf("seed %d differs without a warning after %v, from %v:\n got %+v\nwant %+v", seed, arbitrary, s.settings, got, unchanged)
		}
	}
	if silentChanges < int(*seeds) {
		t.Errorf("only %d arbitrary changes gave no warning", silentChanges)
	}
}

// Other queues do not shorten the lifetimes in a queue that stays within its share (S56).
func TestLifetimesWithGreedyNeighbours(t *testing.T) {
	for seed := uint64(1); seed <= *seeds*2; seed++ {
		s := randomLifetimeScenario(rand.New(rand.NewPCG(seed, 56)))
		alone := s.simulate(t, lifetimeConditions{fullArchive: true})
		if got := s.simulate(t, lifetimeConditions{fullArchive: true, neighbours: true}); got != alone {
			t.Fatalf("seed %d differs with %v:\n got %+v\nwant %+v", seed, s.settings, got, alone)
		}
	}
}

// The comparisons would also pass if no task were ever readable, so this test checks known
// lifetimes.
func TestLifetimesOfKnownSettings(t *testing.T) {
	const steps = int(day / stepDuration)
	for _, tt := range []struct {
		change *fsmpb.QueueSettings
		days   int
		warned bool
	}{
		{&fsmpb.QueueSettings{}, 30, false},
		{&fsmpb.QueueSettings{Retain: new(90 * day)}, 90, false},
		{&fsmpb.QueueSettings{Retain: new(7 * day)}, 7, true},
		{&fsmpb.QueueSettings{Retain: new(7 * day), RetainCount: new(uint64(1))}, 7, true},
		{&fsmpb.QueueSettings{Retain: new(7 * day), Archive: new(uint32(fsm.ArchiveAll))}, 30, false},
	} {
		s := lifetimeScenario{settings: new(fsmpb.QueueSettings), archiveFor: 30 * day, changeStep: 1, reports: []reportTask{
			{finalState: fsm.Succeeded, large: true}, {finalState: fsm.Cancelled, finishStep: 3},
		}}
		want := lifetimes{warned: tt.warned}
		want.records = [reportTasks]int{tt.days * steps, tt.days * steps}
		want.payloads = want.records
		if got := s.simulate(t, lifetimeConditions{change: configureReports(tt.change)}); got != want {
			t.Errorf("after %v:\n got %+v\nwant %+v", tt.change, got, want)
		}
	}
}

// isAtLeast reports whether no lifetime in l is shorter than its counterpart in other.
func (l lifetimes) isAtLeast(other lifetimes) bool {
	for i := range reportTasks {
		if l.records[i] < other.records[i] || l.payloads[i] < other.payloads[i] {
			return false
		}
	}
	return true
}

func oneOf[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

// maybeOneOf returns nil with a probability of 2/3, and otherwise a random one of the values.
func maybeOneOf[T any](rng *rand.Rand, values ...T) *T {
	if rng.IntN(3) > 0 {
		return nil
	}
	return new(oneOf(rng, values...))
}

func configureReports(settings *fsmpb.QueueSettings) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: reports, Settings: settings}}}
}

func randomSettings(rng *rand.Rand) *fsmpb.QueueSettings {
	return &fsmpb.QueueSettings{
		Retain:          maybeOneOf(rng, fsm.Hour, 7*day, 30*day, 90*day),
		RetainCount:     maybeOneOf[uint64](rng, 0, 1, 3, 1000),
		RetainBytes:     maybeOneOf[uint64](rng, largeValueBytes, 1<<30),
		RetainDead:      maybeOneOf(rng, day, 20*day, 90*day),
		RetainDeadCount: maybeOneOf[uint64](rng, 1, 1000),
		Archive:         maybeOneOf(rng, uint32(fsm.ArchiveAll), uint32(fsm.ArchiveFailed), uint32(fsm.ArchiveNone)),
		ArchivePayloads: maybeOneOf(rng, true, false),
	}
}

// moreGenerous returns a change that only raises the limits in s. Its retention periods exceed all
// those of randomSettings.
func moreGenerous(rng *rand.Rand, s *fsmpb.QueueSettings) *fsmpb.QueueSettings {
	change := &fsmpb.QueueSettings{
		Retain:          maybeOneOf(rng, 100*day),
		RetainCount:     maybeOneOf[uint64](rng, 200_000),
		RetainDead:      maybeOneOf(rng, 100*day),
		RetainDeadCount: maybeOneOf[uint64](rng, 200_000),
		Archive:         maybeOneOf(rng, uint32(fsm.ArchiveAll)),
		ArchivePayloads: maybeOneOf(rng, true),
	}
	if s.RetainBytes != nil {
		change.RetainBytes = maybeOneOf[uint64](rng, 1<<31)
	}
	return change
}

func randomLifetimeScenario(rng *rand.Rand) lifetimeScenario {
	s := lifetimeScenario{settings: randomSettings(rng), archiveFor: oneOf(rng, 0, 10*day, 30*day, 30*day), changeStep: rng.IntN(busySteps)}
	for i := range reportTasks {
		r := reportTask{submitStep: rng.IntN(busySteps), large: i < largeReports, finalState: oneOf(rng, fsm.Succeeded, fsm.Succeeded, fsm.Cancelled, fsm.Dead)}
		r.finishStep = r.submitStep + rng.IntN(busySteps-r.submitStep)
		s.reports = append(s.reports, r)
	}
	return s
}

// archivedRecord is the simulated archive's record of a task.
type archivedRecord struct {
	finishedAt int64
	limit      int64
	hasPayload bool
}

// simulate runs the scenario until every report has expired, and returns the lifetimes.
func (s *lifetimeScenario) simulate(t *testing.T, conds lifetimeConditions) (got lifetimes) {
	c := emptyCluster(t, conditions{large: true})
	archive := make(map[uint64]archivedRecord)
	c.onEntry = func(_ []byte, done *fsm.Applied) {
		for _, e := range done.Events {
			if e.Archived {
				dropped := conds.fullArchive && e.Task.Blobs() != nil
				archive[e.Task.ID] = archivedRecord{e.Task.FinishedAt, cmp.Or(e.ArchiveLimit, math.MaxInt64), !e.WithoutPayload && !dropped}
			}
		}
	}
	c.finalize(fsm.Level)
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: s.archiveFor}}})
	for _, limit := range []*fsmpb.SetRetention{{Count: clusterRecordLimit}, {BlobBytes: new(uint64(clusterBlobLimit * largeValueBytes))}} {
		c.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: limit}})
	}
	c.setQueue(reports, s.settings)
	c.openSession()

	ids := make([]uint64, len(s.reports))
	for step := range totalSteps {
		if step == s.changeStep && conds.change != nil {
			got.warned = c.wouldWarn(conds.change)
			c.apply(conds.change)
		}
		for i, r := range s.reports {
			if step == r.submitStep {
				ids[i] = c.submitDelayed(reports, fmt.Sprint("report ", i), r.large)
			}
			if step == r.finishStep {
				c.finish(ids[i], r.finalState)
			}
		}
		if conds.neighbours && step < 2*busySteps {
			c.crowdOut(step)
		}
		for i, r := range s.reports {
			task, _ := c.machine.Task(ids[i])
			record, archived := archive[ids[i]]
			archived = archived && c.now < record.finishedAt+min(record.limit, c.machine.ArchiveFor())
			if step >= r.finishStep && (task != nil || archived) {
				got.records[i]++
			}
			if step >= r.finishStep && (task != nil || (archived && record.hasPayload)) {
				got.payloads[i]++
			}
		}
		c.tick(stepDuration)
	}
	return got
}

// wouldWarn reports whether the state machine predicts that a settings change shortens a lifetime.
func (c *cluster) wouldWarn(change *fsmpb.Command) bool {
	set := change.GetSetQueue()
	return set != nil && len(c.machine.ShorteningsOfQueue(set)) > 0
}

// submitDelayed submits a task with such a long delay that no worker receives it. It returns the
// task's ID, or 0 if there is no capacity for the payload.
func (c *cluster) submitDelayed(queue, payload string, large bool) uint64 {
	spec := &fsmpb.TaskSpec{Queue: queue, Delay: 1000 * day, Payload: []byte(payload)}
	if large {
		v, stored := c.storeValue(payload, &fsmpb.OpenBlob{Queue: queue})
		if !stored {
			return 0
		}
		spec.Payload = nil
		spec.PayloadBlob = v.blob
	}
	return c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}}).IDs[0]
}

// finish moves a delayed task to a final state.
func (c *cluster) finish(id uint64, finalState fsm.State) {
	var last fsm.Result
	switch ids := []uint64{id}; finalState {
	case fsm.Cancelled:
		last = c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}})
	case fsm.Dead:
		last = c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: ids}}})
	default:
		c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids, Change: &fsmpb.Change{Delay: new(int64(0))}}}})
		assigned := c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: c.session, N: 1}}}).Tasks
		if len(assigned) == 0 {
			c.Fatalf("task %d has not started", id)
		}
		done := []*fsmpb.Completion{{Task: id, Fence: assigned[0].Fence}}
		last = c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: "w", Boot: "b", Items: done}}})
	}
	if last.Outcomes[0] != fsm.Accepted {
		c.Fatalf("task %d has not become %v: %v", id, finalState, last.Outcomes[0])
	}
}

// crowdOut simulates two greedy queues. One finishes enough tasks to reach the cluster's record
// limit, and the other fills the blob capacity with a backlog. The backlog is then cancelled, so
// that the reports of the next step fit.
func (c *cluster) crowdOut(step int) {
	c.setQueue("clicks", &fsmpb.QueueSettings{Retain: new(200 * day)})
	for range clusterRecordLimit {
		c.finish(c.submitDelayed("clicks", "click", false), []fsm.State{fsm.Cancelled, fsm.Dead}[step%2])
	}
	var backlog []uint64
	for i := range clusterBlobLimit {
		if id := c.submitDelayed("scans", fmt.Sprint("scan ", step, i), true); id != 0 {
			backlog = append(backlog, id)
		}
	}
	for _, id := range backlog {
		c.finish(id, fsm.Cancelled)
	}
}
