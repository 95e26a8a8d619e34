package clustersim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// swarm is the configuration that a seed selects at its start: which kinds of faults occur, and how
// severe they are. A rate is a probability.
type swarm struct {
	masters, submitters, workers int
	duration                     time.Duration // the length of the phase with faults
	maxThinkTime                 time.Duration // a submitter's longest pause between calls

	latency, jitter    time.Duration
	lossRate, lateRate float64
	// stallRate is the probability that a write of a snapshot stalls its connection, and no other,
	// for seconds.
	stallRate          float64
	callLossRate       float64 // the probability that a request or a response is lost
	callDuplicateRate  float64 // the probability that a call arrives twice
	pullRate           float64 // the probability that a worker polls for tasks
	maxSyncTime        time.Duration
	snapshotBytes      int64
	snapshotAge        time.Duration
	scrubInterval      time.Duration
	tailBytes          int64
	minTrailingEntries uint64
	fastFailover       bool
	maxClockOffset     time.Duration
	// clockDrift scales the drift of the masters' clocks. 0 means none, and 1 means that they run
	// at between half and twice the true rate.
	clockDrift float64

	faults        []string      // the enabled kinds
	faultInterval time.Duration // the mean time between faults

	schedules  bool
	archives   bool // some tasks move to the archive within seconds
	workflows  bool
	tenants    bool
	blobs      bool
	holds      bool // handlers hold queues and keys, and an operator pauses queues
	apps       bool // the workers declare schedules
	kindLimits bool // the workers announce limits, and tasks have callbacks for every ending
	programs   int  // the number of clients that use the SDK
	sdkWorkers int  // how many of the workers use the SDK
}

func randomSwarm(r *rand.Rand) swarm {
	on := func() bool { return r.IntN(2) == 0 }
	rate := func(high float64) float64 {
		if !on() {
			return 0
		}
		return high * r.Float64()
	}
	between := func(low, high time.Duration) time.Duration {
		return low + time.Duration(r.Int64N(int64(high-low)))
	}
	s := swarm{
		masters: 3, submitters: 2 + r.IntN(3), workers: 2 + r.IntN(4), duration: between(60*time.Second, 300*time.Second),
		maxThinkTime: between(500*time.Millisecond, 6*time.Second), latency: between(50*time.Microsecond, 2*time.Millisecond),
		jitter: between(50*time.Microsecond, 3*time.Millisecond), callLossRate: rate(0.2), callDuplicateRate: rate(0.3), pullRate: rate(0.8),
		maxSyncTime: between(100*time.Microsecond, 3*time.Millisecond), snapshotBytes: 1 << (16 + r.IntN(5)), snapshotAge: between(2*time.Second, 60*time.Second),
		fastFailover: r.IntN(4) > 0, faultInterval: between(2*time.Second, 15*time.Second),
	}
	switch r.IntN(10) {
	case 0:
		s.masters = 1
	case 1, 2:
		s.masters = 5
	}
	if on() {
		s.lossRate, s.lateRate = 0.1*r.Float64()*r.Float64(), 0.01*r.Float64()
	}
	if r.IntN(4) == 0 {
		s.jitter = between(10*time.Millisecond, 100*time.Millisecond)
	}
	if r.IntN(4) == 0 {
		s.maxSyncTime = between(10*time.Millisecond, 100*time.Millisecond)
	}
	if on() {
		s.tailBytes = r.Int64N(1 << 15)
	}
	if on() {
		s.maxClockOffset = between(100*time.Millisecond, 300*time.Second)
	}
	for _, f := range faults {
		if on() && (s.masters > 1 || !f.needsPeers) {
			s.faults = append(s.faults, f.kind)
		}
	}
	s.schedules = on()
	if on() {
		s.clockDrift = r.Float64()
	}
	if on() {
		s.programs = 1 + r.IntN(2)
	}
	s.stallRate = rate(0.7)
	if on() {
		s.sdkWorkers = 1 + r.IntN(s.workers)
	}
	s.minTrailingEntries = 1 << (3 + r.IntN(5))
	s.scrubInterval = between(5*time.Second, 30*time.Second)
	s.archives = on()
	s.workflows = s.sdkWorkers > 0 && on()
	s.tenants = r.IntN(3) == 0
	s.blobs = r.IntN(3) == 0
	s.holds = r.IntN(3) == 0
	s.apps = r.IntN(3) == 0
	s.kindLimits = r.IntN(3) == 0
	return s
}

func (s swarm) String() string {
	type plain swarm
	return fmt.Sprintf("%+v", plain(s))
}

func masterName(i int) string  { return fmt.Sprintf("n%d", i+1) }
func raftAddress(i int) string { return fmt.Sprintf("10.0.0.%d:7400", i+1) }

func apiAddress(i int) string     { return fmt.Sprintf("10.0.0.%d:7401", i+1) }
func programAddress(k int) string { return fmt.Sprintf("10.0.1.%d:1", k+1) }
func runnerAddress(i int) string  { return fmt.Sprintf("10.0.2.%d:1", i+1) }
