package sim

import (
	"math/rand/v2"
	"time"
)

const (
	millisecond = int64(time.Millisecond)
	second      = int64(time.Second)
	minute      = 60 * second
	hour        = 60 * minute

	// epoch is the simulated time at which every simulation starts.
	epoch = int64(1_806_195_580) * second // 2027-03-28 00:59:40 UTC; see springGap
)

// swarm is the configuration that a seed selects at its start: which faults and features occur, and
// how often. A rate is a probability.
type swarm struct {
	workers, clients int
	duration         int64 // the length of the phase with faults

	lossRate, duplicateRate float64 // the probabilities that a message is lost, and that it arrives twice
	maxDelay                int64   // the longest ordinary delay of a message
	lateRate                float64 // the probability that a message is delayed by seconds
	leaderCrashInterval     int64   // the mean time between crashes; 0: never
	workerCrashInterval     int64
	workerFreezeInterval    int64
	clockJumps              bool
	// snapshotRate is the probability that the state is written to a snapshot and restored after an
	// entry.
	snapshotRate float64
	// skipAssignRate is the probability that an entry assigns no tasks to a session that has free
	// slots.
	skipAssignRate   float64
	staleReportRate  float64 // how often old reports are repeated, possibly with changes
	limits, labels   bool
	pullRate         float64 // the probability that a worker polls for tasks
	shortTimeouts    bool
	cancelRate       float64 // the probability that a client's call is a cancel, kill or retry
	smallRetention   bool
	schedules        bool
	schedulePolicies uint32 // selects the misfire and overlap policies of most schedules
	unique           bool
	batches          bool
	dependencies     bool
	bulkRate         float64 // the probability that a client's call is a bulk cancel or retry
	operatorRate     float64 // the probability that a client's call drains or removes a worker
	weights          bool    // sessions give their queues different weights
	ageing           bool
	broadcasts       bool
	kinds            bool    // not every worker runs every task
	tokens           bool    // some workers and clients use tokens
	users            bool    // users sign in with single sign-on
	blobs            bool    // some payloads and results are uploaded as blobs
	holds            bool    // snoozes hold queues and keys, and pauses have ends
	kindLimits       bool    // sessions announce limits, and tasks have callbacks for every ending
	apps             bool    // workers declare schedules, which may have a start and an end
	steps            bool    // handlers record steps, and wait
	shares           bool    // concurrency keys take turns
	oldLevel         bool    // the run does not upgrade to the newest feature level
	resources        bool    // tasks request resources, and workers have them
	ordered          bool    // queues are sometimes ordered
	lengthLimits     bool    // queues limit their unfinished tasks
	defaults         bool    // queues set default options for their tasks
	updateRate       float64 // the probability that a client's call updates tasks
	workflowHeavy    bool    // workflows are combined with all the features that affect them
	// largeWorkKind selects a batch or broadcast that is too large for one log entry (see
	// startLargeWork). 0 means none.
	largeWorkKind int
}

func randomSwarm(r *rand.Rand) swarm {
	on := func() bool { return r.IntN(2) == 0 }
	rate := func(high float64) float64 {
		if !on() {
			return 0
		}
		return high * r.Float64()
	}
	every := func(low, high int64) int64 {
		if !on() {
			return 0
		}
		return low + r.Int64N(high-low)
	}
	return swarm{
		workers: 2 + r.IntN(6), clients: 1 + r.IntN(3), duration: (10 + r.Int64N(40)) * second,
		lossRate: rate(0.3), duplicateRate: rate(0.5), maxDelay: (1 + r.Int64N(200)) * millisecond, lateRate: rate(0.1),
		leaderCrashInterval: every(3*second, 40*second), workerCrashInterval: every(3*second, 40*second),
		workerFreezeInterval: every(5*second, 40*second), clockJumps: r.IntN(4) == 0,
		snapshotRate: rate(0.04), skipAssignRate: rate(0.8), staleReportRate: rate(0.5),
		limits: on(), labels: on(), pullRate: rate(1), shortTimeouts: on(), cancelRate: rate(0.4),
		smallRetention: on(), schedules: on(), schedulePolicies: r.Uint32N(9), unique: on(), batches: on(), dependencies: on(),
		bulkRate: rate(0.15), operatorRate: rate(0.1), weights: on(), ageing: on(), broadcasts: on(),
		kinds: on(), oldLevel: r.IntN(3) == 0, tokens: on(), steps: on(), resources: on(), shares: on(),
		ordered: on(), lengthLimits: r.IntN(3) == 0, defaults: on(), updateRate: rate(0.25),
	}
}

// workflowSeedInterval selects the seeds that combine workflows with all the features that they
// interact with, which are one in this many. Independent random choices rarely produce that
// combination.
const workflowSeedInterval = 5

func (s *swarm) enableWorkflowMix(r *rand.Rand) {
	s.workflowHeavy = true
	s.steps = true
	s.ordered = true
	s.unique = true
	s.oldLevel = false
	s.lengthLimits = r.IntN(2) == 0
	s.updateRate = 0.1
	s.bulkRate = 0.05
	s.tokens = s.tokens || r.IntN(2) == 0
	s.duration += 20 * second
}

// crowdEvery is the interval between the seeds that run a crowd, which is thousands of workers, for
// a short time.
const crowdEvery = 500

func (s *swarm) enableThousandsOfWorkers(r *rand.Rand) {
	s.workers, s.duration = 1000+r.IntN(2000), 4*second
	// A broadcast would create a task for each of thousands of workers. The model scans every task,
	// and would be too slow.
	s.broadcasts = false
}
