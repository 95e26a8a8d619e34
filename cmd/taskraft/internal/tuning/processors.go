package tuning

import (
	"context"
	"runtime"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
)

const (
	cpuPollInterval = 250 * time.Millisecond
	idleCPUFraction = 0.06 // of one core: more than an idle master uses, and less than one busy client causes
	busyCPUFraction = 0.5  // of one core: usage above this is certainly real work
	idleDelay       = 5 * time.Second
)

// PaceProcessors sets GOMAXPROCS to 1 while a master is almost idle, and restores it within two
// polls once there is more work. It runs until ctx is done. With several processors, Go wakes a
// second thread for every event in case there is work for it, which accounts for a quarter of an
// idle master's CPU time. A single submit is just as fast on one processor. If setByOperator is
// true, the operator has set GOMAXPROCS, and PaceProcessors leaves it alone.
func PaceProcessors(ctx context.Context, setByOperator bool) {
	if setByOperator || runtime.GOMAXPROCS(0) == 1 {
		return
	}
	timer := time.NewTimer(aligned.Next(cpuPollInterval))
	defer timer.Stop()
	var detector idleDetector
	used := CPUTime()
	for {
		select {
		case <-timer.C:
			timer.Reset(aligned.Next(cpuPollInterval))
		case <-ctx.Done():
			return
		}
		before := used
		used = CPUTime()
		switch idle := detector.observe(used - before); {
		case idle && runtime.GOMAXPROCS(0) > 1:
			runtime.GOMAXPROCS(1)
		case !idle && runtime.GOMAXPROCS(0) == 1:
			runtime.SetDefaultGOMAXPROCS()
		}
	}
}

// idleDetector tracks how long a process has used little CPU time. It tolerates a single poll with
// moderately higher usage, because on a shared machine a process is also charged for the time that
// the host took from it.
type idleDetector struct {
	idleTime         time.Duration
	lastPollHadSpike bool // the last poll had higher usage, which was tolerated
}

// observe records the CPU time used since the last poll, and reports whether one processor is
// enough.
func (d *idleDetector) observe(used time.Duration) bool {
	fraction := used.Seconds() / cpuPollInterval.Seconds()
	switch {
	case fraction <= idleCPUFraction:
		*d = idleDetector{idleTime: min(d.idleTime+cpuPollInterval, idleDelay)}
	case fraction > busyCPUFraction || d.lastPollHadSpike:
		*d = idleDetector{}
	default:
		d.lastPollHadSpike = true
	}
	return d.idleTime == idleDelay
}
