package fwp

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

// taskJIDPrefix begins the jid of a task that was submitted without one; its id follows.
const taskJIDPrefix = "taskraft-"

// replicationLag is how long this master usually takes to learn what the leader has told it.
const replicationLag = time.Second

// taskJID returns the id by which clients know a task.
func taskJID(t *fsm.Task) string {
	if jid, ok := submittedJID(t); ok {
		return jid
	}
	return taskJIDPrefix + strconv.FormatUint(t.ID, 10)
}

// submittedJID returns the jid that a task was submitted with.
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

// attempt is one that a client may report on.
type attempt struct {
	task, fence  uint64
	worker, boot string
}

// findAttempt returns the attempt on which a client reports, by the job's id. If there is none, it returns the
// newest task of that id, which may be nil, too. Tasks in queues where the client may not work do not
// exist for it.
func (c *conn) findAttempt(ctx context.Context, jid string) (*attempt, *fsm.Task, error) {
	if c.process != nil {
		if a := c.s.recent.take(reservation{c.process.key, jid}); a != nil {
			return a, nil, nil
		}
	}
	var t *fsm.Task
	lookup := func(m stateview.View) { t = findTaskByJID(m, jid) }
	err := c.s.read(ctx, c.caller.scope(rights.Work), lookup)
	if err == nil && (t == nil || t.Fence == 0 || t.Boot != c.hello.WID) { // another master may have handed it out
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

// isSuperseded reports whether a process had an attempt of t, and another process has had one since. A
// report names only the job, so it would otherwise count for the wrong attempt.
func isSuperseded(t *fsm.Task, boot string) bool {
	latest := t.Boot
	if t.Fence == 0 && len(t.Ended) > 0 {
		latest = t.Ended[len(t.Ended)-1].Boot
	}
	return boot != "" && latest != boot && slices.ContainsFunc(t.Ended, func(e fsm.EndedAttempt) bool { return e.Boot == boot })
}

// findTaskByJID returns the newest task of a job's id, or an older one that has an attempt: ids are used again.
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

// reservation is a job that a process has fetched.
type reservation struct {
	process processKey
	jid     string
}

// recentAttempts has the attempts that this master has handed out lately: its table may not show them yet when their
// ends are reported.
type recentAttempts struct {
	mu                sync.Mutex
	current, previous map[reservation]*attempt
	rotatedAt         time.Time // of now
}

func (r *recentAttempts) add(key reservation, a *attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.rotatedAt) > 2*replicationLag {
		r.current = nil
	}
	if r.current == nil || time.Since(r.rotatedAt) > replicationLag {
		r.previous, r.current, r.rotatedAt = r.current, make(map[reservation]*attempt), time.Now()
	}
	r.current[key] = a
}

// take removes an attempt and returns it, or nil.
func (r *recentAttempts) take(key reservation) *attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.rotatedAt) > 2*replicationLag { // the process may have a newer attempt, from another master
		r.current, r.previous = nil, nil
	}
	a := cmp.Or(r.current[key], r.previous[key])
	delete(r.current, key)
	delete(r.previous, key)
	return a
}
