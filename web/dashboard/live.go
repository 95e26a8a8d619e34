package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
)

const (
	livePollInterval      = 250 * time.Millisecond // how soon a page gets a change
	liveKeepAliveInterval = 10 * time.Second       // a stream that sends nothing is dead
	awaitIndexTimeout     = 5 * time.Second        // to the index at which another master was left

	ticketInterval = auth.CodeTTL / 10
)

// liveUpdate is one event of the stream.
type liveUpdate struct {
	Name   string `json:"name"` // of the master that sends it
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	Index  uint64 `json:"index"`
	Step   int64  `json:"step"` // when the newest of the charts begins
}

// serveLive streams server-sent events: at once, and whenever the table, the leader or
// the charts have something new. An id is INDEX.SUB; a page that comes from another
// master brings the last one and gets nothing older.
func (h *Handler) serveLive(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	caller := func() *auth.Caller { return auth.FromContext(ctx) }
	if caller().Token != nil { // it may lose some of its queues while the page is open
		_, call, err := h.cfg.Callers.Begin(ctx, caller())
		if err != nil {
			http.Error(w, err.Error(), authErrorStatus(err))
			return
		}
		defer call.End()
		caller = call.Caller
	}
	id := r.Header.Get("Last-Event-ID")
	if id == "" {
		id = r.URL.Query().Get("after")
	}
	h.awaitIndex(ctx, id)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold the events back
	out := http.NewResponseController(w)
	tick := time.NewTicker(livePollInterval)
	defer tick.Stop()
	var last liveUpdate
	var lastTickets time.Time
	lastSent, sub := time.Time{}, 0
	var shown sentBanner
	for {
		leader, leaderChanged := h.cfg.Node.Leader()
		pos := h.cfg.Node.Position()
		step, stepAdded := h.seriesStore.Newest()
		update := liveUpdate{Name: h.cfg.Name, Leader: leader.Name, Term: max(leader.Term, pos.Term), Index: pos.Index, Step: step}
		changed := update != last
		if sub++; update.Index != last.Index {
			sub = 0
		}
		last = update
		// These come before the news, at which a hidden page closes its stream.
		h.sendBanner(w, viewer{caller: caller()}, &shown)
		if time.Since(lastTickets) > ticketInterval {
			lastTickets = time.Now()
			h.sendTickets(w, r)
		}
		var err error
		switch {
		case changed:
			lastSent = time.Now()
			data, _ := json.Marshal(update) // it always encodes
			_, err = fmt.Fprintf(w, "id: %d.%d\nevent: news\ndata: %s\n\n", update.Index, sub, data)
		case time.Since(lastSent) > liveKeepAliveInterval:
			lastSent = time.Now()
			_, err = fmt.Fprint(w, ": still here\n\n")
		}
		if err != nil || out.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-leaderChanged:
		case <-stepAdded:
		case <-ctx.Done():
			return
		}
	}
}

// sendTickets sends a page by what it logs in at each other master, should this one be lost. There the
// browser has no session.
func (h *Handler) sendTickets(w http.ResponseWriter, r *http.Request) {
	caller := auth.FromContext(r.Context())
	if isProxied(r) || caller == nil || !caller.HasBrowserSession() {
		return
	}
	tickets := make(map[string]string)
	for _, m := range h.members.get(r.Context(), h.cfg.Node) {
		if m.HTTP != "" && m.Name != h.cfg.Name {
			tickets[m.HTTP] = h.logins.Ticket(caller, m.Name)
		}
	}
	data, _ := json.Marshal(tickets)                            // it always encodes
	_, _ = fmt.Fprintf(w, "event: tickets\ndata: %s\n\n", data) // Flush has the error
}

// awaitIndex waits until this master shows what the page has seen elsewhere.
func (h *Handler) awaitIndex(ctx context.Context, id string) {
	index, err := strconv.ParseUint(strings.SplitN(id, ".", 2)[0], 10, 64)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, awaitIndexTimeout)
	defer cancel()
	// After that the page gets what there is: the event has its age.
	_, _ = viewerScope(ctx, rights.Watch).Read(ctx, h.cfg.Node, index, func(stateview.View) {})
}
