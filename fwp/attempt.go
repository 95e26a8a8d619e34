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

// taskJID begins the jid of a task that was submitted without one; its id follows.
const taskJID = "taskraft-"

// lag is how long this master usually takes to learn what the leader has told it.
const lag = time.Second

// jidOf returns the id by which clients know a task.
func jidOf(t *fsm.Task) string {
	if jid, ok := labelled(t); ok {
		return jid
	}
	return taskJID + strconv.FormatUint(t.ID, 10)
}

// labelled returns the jid that a task was submitted with.
func labelled(t *fsm.Task) (string, bool) {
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

// attempt returns the attempt on which a client reports, by the job's id. If there is none, it returns the
// newest task of that id, which may be nil, too. Tasks in queues where the client may not work do not
// exist for it.
func (c *conn) attempt(ctx context.Context, jid string) (*attempt, *fsm.Task, error) {
	if c.process != nil {
		if a := c.s.recent.take(reservation{c.process.key, jid}); a != nil {
			return a, nil, nil
		}
	}
	var t *fsm.Task
	look := func(m stateview.View) { t = find(m, jid) }
	err := c.s.read(ctx, c.caller.scope(rights.Work), look)
	if err == nil && (t == nil || t.Fence == 0 || t.Boot != c.hello.WID) { // another master may have handed it out
		if err = c.s.catchUp(ctx); err == nil {
			err = c.s.read(ctx, c.caller.scope(rights.Work), look)
		}
	}
	switch {
	case err != nil || t == nil:
		return nil, nil, err
	case superseded(t, c.hello.WID):
		return nil, nil, refused("job " + jid + " is no longer reserved for this worker: another worker has received it")
	case t.Fence == 0:
		return nil, t, nil
	}
	return &attempt{t.ID, t.Fence, t.Worker, t.Boot}, t, nil
}

// superseded reports whether a process had an attempt of t, and another process has had one since. A
// report names only the job, so it would otherwise count for the wrong attempt.
func superseded(t *fsm.Task, boot string) bool {
	latest := t.Boot
	if t.Fence == 0 && len(t.Ended) > 0 {
		latest = t.Ended[len(t.Ended)-1].Boot
	}
	return boot != "" && latest != boot && slices.ContainsFunc(t.Ended, func(e fsm.EndedAttempt) bool { return e.Boot == boot })
}

// find returns the newest task of a job's id, or an older one that has an attempt: ids are used again.
func find(m stateview.View, jid string) (newest *fsm.Task) {
	if id, isTask := strings.CutPrefix(jid, taskJID); isTask {
		if n, err := strconv.ParseUint(id, 10, 64); err == nil {
			if t, _ := m.Task(n); t != nil && jidOf(t) == jid {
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

// recent has the attempts that this master has handed out lately: its table may not show them yet when their
// ends are reported.
type recent struct {
	mu       sync.Mutex
	now, old map[reservation]*attempt
	since    time.Time // of now
}

func (r *recent) add(key reservation, a *attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.since) > 2*lag {
		r.now = nil
	}
	if r.now == nil || time.Since(r.since) > lag {
		r.old, r.now, r.since = r.now, make(map[reservation]*attempt), time.Now()
	}
	r.now[key] = a
}

// take removes an attempt and returns it, or nil.
func (r *recent) take(key reservation) *attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.since) > 2*lag { // the process may have a newer attempt, from another master
		r.now, r.old = nil, nil
	}
	a := cmp.Or(r.now[key], r.old[key])
	delete(r.now, key)
	delete(r.old, key)
	return a
}
