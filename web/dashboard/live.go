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
	lookEvery = 250 * time.Millisecond // how soon a page gets a change
	quietFor  = 10 * time.Second       // a stream that sends nothing is dead
	catchUp   = 5 * time.Second        // to the index at which another master was left

	ticketsEvery = auth.CodeTTL / 10
)

// news is one event of the stream.
type news struct {
	Name   string `json:"name"` // of the master that sends it
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	Index  uint64 `json:"index"`
	Step   int64  `json:"step"` // when the newest of the charts begins
}

// live streams server-sent events: at once, and whenever the table, the leader or
// the charts have something new. An id is INDEX.SUB; a page that comes from another
// master brings the last one and gets nothing older.
func (h *Handler) live(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.ended, cancel)()
	caller := func() *auth.Caller { return auth.FromContext(ctx) }
	if caller().Token != nil { // it may lose some of its queues while the page is open
		_, call, err := h.cfg.Callers.Begin(ctx, caller())
		if err != nil {
			http.Error(w, err.Error(), refusalStatus(err))
			return
		}
		defer call.End()
		caller = call.Caller
	}
	id := r.Header.Get("Last-Event-ID")
	if id == "" {
		id = r.URL.Query().Get("after")
	}
	h.reach(ctx, id)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold the events back
	out := http.NewResponseController(w)
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	var last news
	var moved time.Time
	said, sub := time.Time{}, 0
	var shown bannerShown
	for {
		leader, led := h.cfg.Node.Leader()
		pos := h.cfg.Node.Position()
		step, stepped := h.history.Newest()
		x := news{Name: h.cfg.Name, Leader: leader.Name, Term: max(leader.Term, pos.Term), Index: pos.Index, Step: step}
		changed := x != last
		if sub++; x.Index != last.Index {
			sub = 0
		}
		last = x
		// These come before the news, at which a hidden page closes its stream.
		h.sendTrouble(w, viewer{caller: caller()}, &shown)
		if time.Since(moved) > ticketsEvery {
			moved = time.Now()
			h.sendTickets(w, r)
		}
		var err error
		switch {
		case changed:
			said = time.Now()
			data, _ := json.Marshal(x) // it always encodes
			_, err = fmt.Fprintf(w, "id: %d.%d\nevent: news\ndata: %s\n\n", x.Index, sub, data)
		case time.Since(said) > quietFor:
			said = time.Now()
			_, err = fmt.Fprint(w, ": still here\n\n")
		}
		if err != nil || out.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-led:
		case <-stepped:
		case <-ctx.Done():
			return
		}
	}
}

// sendTickets sends a page by what it logs in at each other master, should this one be lost. There the
// browser has no session.
func (h *Handler) sendTickets(w http.ResponseWriter, r *http.Request) {
	caller := auth.FromContext(r.Context())
	if proxied(r) || caller == nil || !caller.HasBrowserSession() {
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

// reach waits until this master shows what the page has seen elsewhere.
func (h *Handler) reach(ctx context.Context, id string) {
	index, err := strconv.ParseUint(strings.SplitN(id, ".", 2)[0], 10, 64)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	// After that the page gets what there is: the event has its age.
	_, _ = scopeOf(ctx, rights.Watch).Read(ctx, h.cfg.Node, index, func(stateview.View) {})
}
