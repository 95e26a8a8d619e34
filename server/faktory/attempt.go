package faktory

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
)

// taskJIDPrefix starts the jid of a task that was submitted without a jid. The task's id follows
// the prefix.
const taskJIDPrefix = "taskraft-"

// replicationLag is how long this master usually takes to apply a change that the leader has
// acknowledged.
const replicationLag = time.Second

// taskJID returns the job id (jid) by which Faktory clients know a task.
func taskJID(t *fsm.Task) string {
	if jid, ok := submittedJID(t); ok {
		return jid
	}
	return taskJIDPrefix + strconv.FormatUint(t.ID, 10)
}

// submittedJID returns the value of a task's jid label, and whether the task has that label.
func submittedJID(t *fsm.Task) (string, bool) {
	if t.Extras != nil {
		for _, l := range t.Extras.Labels {
			if l.Key == jidLabel {
				return l.Value, true
			}
		}
	}
	return "", false
}

// attempt identifies a running attempt in the API calls that complete or fail it.
type attempt struct {
	task, fence  uint64
	worker, boot string
}

// findAttempt returns the attempt that an ACK or FAIL for jid refers to. If no attempt is running,
// it returns only the newest task with that jid, or nil if there is no such task. It ignores tasks
// in queues where the client has no work role.
func (c *conn) findAttempt(ctx context.Context, jid string) (*attempt, *fsm.Task, error) {
	if c.process != nil {
		if a := c.s.recent.take(reservation{c.process.key, jid}); a != nil {
			return a, nil, nil
		}
	}
	var t *fsm.Task
	lookup := func(m stateview.View) { t = findTaskByJID(m, jid) }
	err := c.s.read(ctx, c.caller.scope(rights.Work), lookup)
	// The local state does not show the job running in this process. The process may have fetched
	// it through another master, so catch up with the leader and look again.
	if err == nil && (t == nil || t.Fence == 0 || t.Boot != c.hello.WID) {
		if err = c.s.catchUp(ctx); err == nil {
			err = c.s.read(ctx, c.caller.scope(rights.Work), lookup)
		}
	}
	switch {
	case err != nil || t == nil:
		return nil, nil, err
	case isSuperseded(t, c.hello.WID):
		return nil, nil, clientError("job " + jid + " is no longer reserved for this worker: another worker has received it")
	case t.Fence == 0:
		return nil, t, nil
	}
	return &attempt{t.ID, t.Fence, t.Worker, t.Boot}, t, nil
}

// isSuperseded reports whether the process with this boot id had an attempt of t, and another
// process has had an attempt since. A report names only the job, so without this check it would
// apply to the wrong attempt.
func isSuperseded(t *fsm.Task, boot string) bool {
	latest := t.Boot
	if t.Fence == 0 && len(t.Ended) > 0 {
		latest = t.Ended[len(t.Ended)-1].Boot
	}
	return boot != "" && latest != boot && slices.ContainsFunc(t.Ended, func(e fsm.EndedAttempt) bool { return e.Boot == boot })
}

// findTaskByJID returns the task with a jid, or nil. Clients may reuse a jid, so it prefers a task
// with a running attempt, and otherwise returns the newest match.
func findTaskByJID(m stateview.View, jid string) (newest *fsm.Task) {
	if id, isTask := strings.CutPrefix(jid, taskJIDPrefix); isTask {
		if n, err := strconv.ParseUint(id, 10, 64); err == nil {
			if t, _ := m.Task(n); t != nil && taskJID(t) == jid {
				return t
			}
		}
	}
	for t := range m.Find(&fsmpb.TaskFilter{Labels: []*fsmpb.Label{{Key: jidLabel, Value: jid}}}, 0) {
		if t.Fence != 0 {
			return t
		}
		if newest == nil {
			newest = t
		}
	}
	return newest
}

// reservation identifies a job that a process has fetched.
type reservation struct {
	process processKey
	jid     string
}

// recentAttempts caches the attempts that this master has recently given to clients. A client may
// report on an attempt before this master's state shows it. The cache has two generations, which
// rotate after replicationLag.
type recentAttempts struct {
	mu                sync.Mutex
	current, previous map[reservation]*attempt
	rotatedAt         time.Time // when current was created
}

func (r *recentAttempts) add(key reservation, a *attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.rotatedAt) > 2*replicationLag {
		r.current = nil
	}
	if r.current == nil || time.Since(r.rotatedAt) > replicationLag {
		r.previous = r.current
		r.current = make(map[reservation]*attempt)
		r.rotatedAt = time.Now()
	}
	r.current[key] = a
}

// take removes a cached attempt and returns it. It returns nil on a cache miss.
func (r *recentAttempts) take(key reservation) *attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Discard old entries, because the process may since have fetched a newer attempt of the same
	// job from another master.
	if time.Since(r.rotatedAt) > 2*replicationLag {
		r.current, r.previous = nil, nil
	}
	a := cmp.Or(r.current[key], r.previous[key])
	delete(r.current, key)
	delete(r.previous, key)
	return a
}
