package faktory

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

// This file decides how long a fetched job stays reserved for its worker process.
//
// Faktory reserves a job for the duration in the job's reserve_for field, whether or not the
// process sends BEAT commands. The reason is that a single-threaded process cannot send BEAT while
// it works. Taskraft's leader behaves the same way for a session that has never sent a heartbeat.
// After the first heartbeat, the session expires unless more heartbeats follow. A BEAT is therefore
// never forwarded as the first heartbeat.
//
// A master sends the first heartbeat only to start the expiry of a process that appears to have
// crashed. Such a process has sent FETCH and BEAT, normally keeps its connections open, and has
// closed all of them. Its jobs are requeued after Config.Silence, unless it reconnects to some
// master in time. From then on, that master sends heartbeats for it.

// The lifecycle states of a process, in order. A process never returns to an earlier state.
const (
	stateRunning = iota
	stateQuiet
	stateTerminating
)

var (
	beatStates  = map[string]int32{"quiet": stateQuiet, "terminate": stateTerminating}
	beatReplies = [...]reply{okReply, bulkReply([]byte(`{"state":"quiet"}`)), bulkReply([]byte(`{"state":"terminate"}`))}
)

// beat handles BEAT. The reply tells the process whether an operator has drained or removed it.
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

// keepAlive sends a heartbeat for each session of the named process that needs one. A process can
// have several sessions, because it has a separate worker id for each master that it has fetched
// from. The result tells whether the process should keep running, stop fetching or terminate, as an
// operator has requested.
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
		case reason.NoSession: // the session has closed since the read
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
		_ = forEachParallel(connected, func(p *workerProcess) error { // the next tick retries after an error
			_, err := s.keepAlive(s.ctx, *p.latestCaller.Load(), p.key.wid)
			return err
		})
	}
}

// onDisconnect runs when the last connection of a process closes. If the process appears to have
// crashed, onDisconnect sends a heartbeat, which starts the TTL after which its jobs are requeued.
func (p *workerProcess) onDisconnect() {
	if p.sentBeat.Load() && p.sentFetch.Load() && p.reusesConns.Load() && p.s.ctx.Err() == nil {
		// If the heartbeat fails, the jobs are requeued later, when their own timeouts
		// (reserve_for) expire.
		_ = p.s.heartbeat(p.s.ctx, *p.latestCaller.Load(), p.id, p.bootID)
	}
}
