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

	// epoch is the true time at the beginning of every simulation.
	epoch = int64(1_806_195_580) * second // 2027-03-28 00:59:40 UTC; see springGap
)

// swarm is what a seed draws once: which faults there are, and how often.
type swarm struct {
	workers, clients int
	duration         int64 // of the faulty part

	lossRate, duplicateRate float64 // of messages
	maxDelay                int64   // longest ordinary delay of a message
	lateRate                float64 // messages that take seconds
	leaderCrashInterval     int64   // on average after; 0: never
	workerCrashInterval     int64
	workerFreezeInterval    int64
	clockJumps              bool
	snapshotRate            float64 // of entries: the table is written and read again
	lazyAssignRate          float64 // of free sessions: not assigned in this entry
	staleReportRate         float64 // of reports: repeated later, or changed
	limits, labels          bool
	pullRate                float64 // of workers
	shortTimeouts           bool
	cancelRate              float64 // of clients' acts
	smallRetention          bool
	schedules               bool
	schedulePolicies        uint32 // the policies that most schedules of this seed have
	unique                  bool
	batches                 bool
	parents                 bool
	bulkRate                float64 // of clients' acts: sweeps and bulk retries
	operatorRate            float64 // the same: drains and removals of workers
	weights                 bool    // of the queues that a session serves
	ageing                  bool
	broadcasts              bool
	kinds                   bool    // not every worker runs every task
	tokens                  bool    // some workers and clients have one
	users                   bool    // see userSeedInterval
	blobs                   bool    // see blobSeedInterval
	steps                   bool    // handlers record steps, and wait
	shares                  bool    // concurrency keys take turns
	oldLevel                bool    // the table stays at feature level 1
	resources               bool    // tasks need some, and workers have some
	ordered                 bool    // queues are, at times
	lengthLimits            bool    // queues limit their unfinished tasks
	defaults                bool    // queues have options for their tasks
	updateRate              float64 // of clients' acts
	workflowHeavy           bool    // see tangle
	largeVariant            int     // which of the things that one entry cannot do; 0: none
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
		snapshotRate: rate(0.04), lazyAssignRate: rate(0.8), staleReportRate: rate(0.5),
		limits: on(), labels: on(), pullRate: rate(1), shortTimeouts: on(), cancelRate: rate(0.4),
		smallRetention: on(), schedules: on(), schedulePolicies: r.Uint32N(9), unique: on(), batches: on(), parents: on(),
		bulkRate: rate(0.15), operatorRate: rate(0.1), weights: on(), ageing: on(), broadcasts: on(),
		kinds: on(), oldLevel: r.IntN(3) == 0, tokens: on(), steps: on(), resources: on(), shares: on(),
		ordered: on(), lengthLimits: r.IntN(3) == 0, defaults: on(), updateRate: rate(0.25),
	}
}

// workflowSeedInterval is how often a seed has workflows meet all that they depend on. Independent draws rarely do.
const workflowSeedInterval = 5

func (s *swarm) enableWorkflowMix(r *rand.Rand) {
	s.workflowHeavy, s.steps, s.ordered, s.unique, s.oldLevel = true, true, true, true, false
	s.lengthLimits, s.updateRate, s.bulkRate = r.IntN(2) == 0, 0.1, 0.05
	s.tokens = s.tokens || r.IntN(2) == 0
	s.duration += 20 * second
}

// crowdEvery is how often a seed has thousands of workers, for a short time.
const crowdEvery = 500

func (s *swarm) enableCrowd(r *rand.Rand) {
	s.workers, s.duration = 1000+r.IntN(2000), 4*second
	s.broadcasts = false // to thousands: a model that looks at every task is slow
}
