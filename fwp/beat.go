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
	stateRunning = iota
	stateQuiet
	stateTerminating
)

var (
	beatStates  = map[string]int32{"quiet": stateQuiet, "terminate": stateTerminating}
	beatReplies = [...]reply{okReply, bulkReply([]byte(`{"state":"quiet"}`)), bulkReply([]byte(`{"state":"terminate"}`))}
)

// beat tells a process whether an operator has drained or removed it.
func (c *conn) beat(ctx context.Context, arg string) (reply, error) {
	var b struct {
		WID   string `json:"wid"`
		State string `json:"current_state"`
	}
	if err := json.Unmarshal([]byte(arg), &b); err != nil || b.WID == "" {
		return nil, clientError(`BEAT: want {"wid": …}, as in HELLO`)
	}
	if err := c.authorize(rights.Work, auth.AnyQueue); err != nil {
		return nil, err
	}
	name := workerName(b.WID)
	state, err := c.s.keepAlive(ctx, c.caller, name)
	if err != nil {
		return nil, err
	}
	state = max(state, beatStates[b.State])
	if p := c.process; p != nil && p.key.wid == name {
		p.sentBeat.Store(true)
		p.mu.Lock()
		p.announcedState = max(p.announcedState, beatStates[b.State])
		state = max(state, p.announcedState)
		p.mu.Unlock()
	}
	return beatReplies[state], nil
}

// keepAlive sends the heartbeats that the leader expects of a process, and returns the state that an
// operator has given it. The process is a worker for each master that it has fetched from.
func (s *Server) keepAlive(ctx context.Context, by caller, name string) (state int32, err error) {
	var heartbeatIDs []string
	err = s.read(ctx, by.scope(rights.Work), func(m stateview.View) {
		for member := range m.Members() {
			id := workerID(name, member.GetName())
			w := m.OwnWorker(id)
			if w == nil {
				continue
			}
			switch {
			case m.Replaced(w, name):
				state = stateTerminating
			case w.Drained:
				state = max(state, stateQuiet)
			}
			if w.Session != nil && w.Session.Beats {
				heartbeatIDs = append(heartbeatIDs, id)
			}
		}
	})
	for _, id := range heartbeatIDs {
		switch heartbeatErr := s.heartbeat(ctx, by, id, name); errorReason(heartbeatErr) {
		case reason.BootReplaced:
			state = stateTerminating
		case reason.NoSession: // it has ended meanwhile
		default:
			err = errors.Join(err, heartbeatErr)
		}
	}
	return state, err
}

func (s *Server) heartbeat(ctx context.Context, by caller, worker, boot string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.call(ctx, by, newAPIRequest("POST", "/v1/workers/"+url.PathEscape(worker)+":heartbeat", &taskraftv1.HeartbeatRequest{BootId: boot}, nil))
}

// heartbeatLoop sends heartbeats for the connected processes until the server stops.
func (s *Server) heartbeatLoop() {
	tick := time.NewTicker(s.cfg.Silence / 5)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
		s.mu.Lock()
		connected := slices.DeleteFunc(slices.Collect(maps.Values(s.processes)), func(p *workerProcess) bool { return p.connCount == 0 })
		s.mu.Unlock()
		_ = forEachParallel(connected, func(p *workerProcess) error { // the next tick tries again
			_, err := s.keepAlive(s.ctx, *p.latestCaller.Load(), p.key.wid)
			return err
		})
	}
}

// onDisconnect starts the countdown for the jobs of a process whose last connection has closed.
func (p *workerProcess) onDisconnect() {
	if p.sentBeat.Load() && p.sentFetch.Load() && p.reusesConns.Load() && p.s.ctx.Err() == nil {
		_ = p.s.heartbeat(p.s.ctx, *p.latestCaller.Load(), p.id, p.boot) // otherwise they wait for their reserve_for
	}
}
