package post

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/taskraft/taskraft/worker"
)

// suspicionLevel is how strongly a task is suspected of crashing the application. Such a crash
// looks like an outage, so the task would keep its position in the queue. It would crash the
// application again after every restart, and fail the concurrent requests of other tasks too. To
// distinguish the cause from those other tasks, a task rises by one level for each request after
// which the application is down.
type suspicionLevel int

const (
	levelUnsuspected suspicionLevel = iota
	// At levelProbedFirst, the worker sends a HEAD request before the task's own request. A crash
	// raises the task's level only if that probe found the application up.
	levelProbedFirst
	// At levelIsolated, each request is preceded by a HEAD probe, and only one task of this level
	// is sent at a time. A crash uses one of the task's attempts.
	levelIsolated
)

var errIsolatedTaskRunning = snoozeWithCause{errors.New("tasks that may have crashed the application are sent one at a time"), worker.Snooze(time.Second)}

// crashDetector identifies the tasks that crash the application.
type crashDetector struct {
	isolationMu sync.Mutex // held while a task at levelIsolated is sent, so that only one is in flight

	mu     sync.Mutex
	levels map[uint64]suspicionLevel
}

// beginRequest prepares the request of a task according to its suspicion level. Unless it returns
// an error, the caller must call done after the request.
func (ep *endpoint) beginRequest(ctx context.Context, task uint64) (s requestStartState, done func(), err error) {
	c := &ep.crashes
	c.mu.Lock()
	level := c.levels[task]
	c.mu.Unlock()
	done = func() {}
	if level == levelIsolated {
		if !c.isolationMu.TryLock() { // blocking here would count against the task's timeout
			return requestStartState{}, nil, errIsolatedTaskRunning
		}
		done = c.isolationMu.Unlock
	}
	// The task is sent even if the probe fails, because some endpoints fail every HEAD request.
	wasUp := level >= levelProbedFirst && !suggestsDown(ep.probe(ctx))
	s = ep.health.startRequest()
	s.appWasUp = wasUp
	return s, done, nil
}

// recordCrash records that the application is down after a task's request, and reports whether the
// task is known to be the cause.
func (c *crashDetector) recordCrash(task uint64, wasUp bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	level := c.levels[task]
	if c.levels == nil || len(c.levels) >= maxSuspects {
		c.levels = map[uint64]suspicionLevel{}
	}
	if wasUp || level == levelUnsuspected {
		c.levels[task] = min(level+1, levelIsolated)
	}
	return wasUp && level == levelIsolated
}

func (c *crashDetector) forget(task uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.levels, task)
}
