package fwp

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// In Faktory a job is reserved for its reserve_for, whether or not its worker sends BEAT: a process
// with one thread cannot, while it works. The leader treats a session the same way until it gets the
// session's first heartbeat, so a BEAT is not passed on as one.
//
// The first heartbeat is sent when a process seems to have crashed: it has fetched and sent BEAT, it
// usually keeps its connections open, and now it has closed them all. Its jobs are requeued after Config.Silence, unless it is connected
// to some master again by then. That master sends heartbeats for it from then on.

// The states of a process. It never returns to an earlier one.
const (
	running = iota
	quiet
	terminating
)

var (
	beatStates  = map[string]int32{"quiet": quiet, "terminate": terminating}
	beatReplies = [...]reply{ok, bulk([]byte(`{"state":"quiet"}`)), bulk([]byte(`{"state":"terminate"}`))}
)

// beat tells a process whether an operator has drained or removed it.
func (c *conn) beat(ctx context.Context, arg string) (reply, error) {
	var b struct {
		WID   string `json:"wid"`
		State string `json:"current_state"`
	}
	if err := json.Unmarshal([]byte(arg), &b); err != nil || b.WID == "" {
		return nil, refused(`BEAT: want {"wid": …}, as in HELLO`)
	}
	if err := c.want(rights.Work, auth.AnyQueue); err != nil {
		return nil, err
	}
	name := workerName(b.WID)
	state, err := c.s.keep(ctx, c.caller, name)
	if err != nil {
		return nil, err
	}
	state = max(state, beatStates[b.State])
	if p := c.process; p != nil && p.key.wid == name {
		p.beats.Store(true)
		p.mu.Lock()
		p.said = max(p.said, beatStates[b.State])
		state = max(state, p.said)
		p.mu.Unlock()
	}
	return beatReplies[state], nil
}

// keep sends the heartbeats that the leader expects of a process, and returns the state that an
// operator has given it. The process is a worker for each master that it has fetched from.
func (s *Server) keep(ctx context.Context, by caller, name string) (state int32, err error) {
	var owed []string
	err = s.read(ctx, by.scope(rights.Work), func(m stateview.View) {
		for member := range m.Members() {
			id := workerID(name, member.GetName())
			w := m.OwnWorker(id)
			if w == nil {
				continue
			}
			switch {
			case m.Replaced(w, name):
				state = terminating
			case w.Drained:
				state = max(state, quiet)
			}
			if w.Session != nil && w.Session.Beats {
				owed = append(owed, id)
			}
		}
	})
	for _, id := range owed {
		switch failed := s.heartbeat(ctx, by, id, name); reasonOf(failed) {
		case reason.BootReplaced:
			state = terminating
		case reason.NoSession: // it has ended meanwhile
		default:
			err = errors.Join(err, failed)
		}
	}
	return state, err
}

func (s *Server) heartbeat(ctx context.Context, by caller, worker, boot string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return s.call(ctx, by, apiCall("POST", "/v1/workers/"+url.PathEscape(worker)+":heartbeat", &taskraftv1.HeartbeatRequest{BootId: boot}, nil))
}

// keepConnected sends heartbeats for the connected processes until the server stops.
func (s *Server) keepConnected() {
	tick := time.NewTicker(s.cfg.Silence / 5)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		s.mu.Lock()
		connected := slices.DeleteFunc(slices.Collect(maps.Values(s.processes)), func(p *process) bool { return p.connection == 0 })
		s.mu.Unlock()
		_ = each(connected, func(p *process) error { // the next tick tries again
			_, err := s.keep(s.ctx, *p.by.Load(), p.key.wid)
			return err
		})
	}
}

// disconnected starts the countdown for the jobs of a process whose last connection has closed.
func (p *process) disconnected() {
	if p.beats.Load() && p.fetches.Load() && p.reuses.Load() && p.s.ctx.Err() == nil {
		_ = p.s.heartbeat(p.s.ctx, *p.by.Load(), p.id, p.boot) // otherwise they wait for their reserve_for
	}
}
