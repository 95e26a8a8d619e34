package tuning

import (
	"context"
	"runtime"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
)

const (
	cpuPollInterval = 250 * time.Millisecond
	idleCPUFraction = 0.06 // of a core: more than an idle master uses, less than one client in a loop costs it
	busyCPUFraction = 0.5  // of a core: no doubt that there is work
	idleDelay       = 5 * time.Second
)

// PaceProcessors lets a master that has next to nothing to do run on one processor,
// and on all again within two looks of having more. For each thing that happens
// Go wakes up a second thread, in case there is work for it, which is a quarter of
// what an idle master costs. A lone submit takes as long on one.
// With chosen the operator has set GOMAXPROCS, and it stays.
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

// idleDetector is for how long a process has used little. One look at which it used more is
// forgiven: on a shared machine a process is charged for what the host took from it.
type idleDetector struct {
	idleTime time.Duration
	sawSpike bool // the last look
}

// observe takes in what was used since the last look, and reports whether one processor
// is enough.
func (d *idleDetector) observe(used time.Duration) bool {
	fraction := used.Seconds() / cpuPollInterval.Seconds()
	switch {
	case fraction <= idleCPUFraction:
		*d = idleDetector{idleTime: min(d.idleTime+cpuPollInterval, idleDelay)}
	case fraction > busyCPUFraction || d.sawSpike:
		*d = idleDetector{}
	default:
		d.sawSpike = true
	}
	return d.idleTime == idleDelay
}
